package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestStorageTutorial types docs/storage.md from "Try it" to its end, as TestTutorial types its page.
func TestStorageTutorial(t *testing.T) {
	if !long() {
		t.Skip("skipped: it takes half a minute; make e2e runs it")
	}
	for _, tool := range []string{"bash", "curl", "python3", "setsid"} {
		need(t, tool)
	}
	t.Parallel()
	page, err := os.ReadFile("../docs/storage.md")
	if err != nil {
		t.Fatal(err)
	}
	reference, walk, _ := strings.Cut(string(page), "## Try it")
	steps, err := tutorialSteps(strings.Repeat("\n", strings.Count(reference, "\n")) + walk) // with the page's line numbers
	if err != nil || len(steps) == 0 {
		t.Fatalf("the page has %d steps: %v", len(steps), err)
	}
	_, home, start := tutorialDirs(t)
	if err := os.CopyFS(filepath.Join(start, "examples/notes"), os.DirFS("../examples/notes")); err != nil {
		t.Fatal(err)
	}
	r := &reader{t: t, terminals: openTerminals(t, start, tutorialEnv(t, home), 1), where: start}
	t.Cleanup(func() {
		logs, _ := filepath.Glob(filepath.Join(start, "trial/*.log")) // the page's last command removes them
		for _, name := range logs {
			log, _ := os.ReadFile(name)
			t.Logf("%s:\n%s", filepath.Base(name), log)
		}
	})
	r.follow(step{terminal: 1, text: "PATH=" + filepath.Dir(tenBinary) + ":$PATH"})
	for _, s := range steps {
		r.follow(s)
	}
}
