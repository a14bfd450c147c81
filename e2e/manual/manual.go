// Package manual finds the commands in the manual's pages, so that tests can type them.
package manual

import (
	"fmt"
	"regexp"
	"strings"
)

// Commands returns the commands of the blocks that follow "<!-- run: … -->" and "<!-- file: NAME -->".
// A file block is saved under its name. In a run block, a line after a command is the output that the
// command must print. A machine such as "server" chooses the marks "server run" and "server file".
func Commands(page, machine string) (lines []string) {
	marked := regexp.MustCompile("(?s)<!-- " + machine + " ?(run|file): ([^>]*) -->\n```\\w+\n(.*?)```")
	for _, block := range marked.FindAllStringSubmatch(page, -1) {
		if block[1] == "file" {
			lines = append(lines, fmt.Sprintf("cat >%s <<'END'\n%sEND", block[2], block[3]))
			continue
		}
		for line := range strings.Lines(block[3]) {
			if text, isCommand := strings.CutPrefix(strings.TrimSpace(line), "$ "); isCommand {
				lines = append(lines, text)
			} else {
				lines[len(lines)-1] += fmt.Sprintf(" | diff - <(echo %q)", text)
			}
		}
	}
	return lines
}
