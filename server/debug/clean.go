package debug

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// hidden stands where something was taken out.
const hidden = "[hidden]"

// JSON returns a file with a value in JSON. A [json.RawMessage] is taken as it is.
func JSON(name, about string, v any) File {
	raw, err := json.Marshal(v)
	if err != nil {
		return Failed(name, err)
	}
	var items []json.RawMessage
	if json.Unmarshal(raw, &items) != nil || len(items) == 0 {
		return File{Name: name, About: about, Text: cleanJSON(raw, "  ")}
	}
	lines := make([]string, len(items)) // one by one: 100,000 instances as maps would take a gigabyte
	for i, item := range items {
		lines[i] = strings.TrimSpace(cleanJSON(item, ""))
	}
	return File{Name: name, About: about, Text: "[\n" + strings.Join(lines, ",\n") + "\n]\n"}
}

// Lines returns a file with a JSON value on each line.
func Lines(name, about string, lines []string) File {
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(cleanJSON([]byte(line), ""))
	}
	return File{Name: name, About: about, Text: b.String()}
}

// Text returns a file with text that ten itself has worded.
func Text(name, about, text string) File {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(cleanText(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return File{Name: name, About: about, Text: b.String()}
}

// cleanJSON returns a value without its secrets, and a newline. What it can't read, it leaves out.
func cleanJSON(raw []byte, indent string) string {
	var v any
	in := json.NewDecoder(bytes.NewReader(raw))
	in.UseNumber()
	var b strings.Builder
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	out.SetIndent("", indent)
	if in.Decode(&v) != nil || out.Encode(cleanValue("", v)) != nil {
		return fmt.Sprintf("%q\n", hidden)
	}
	return b.String()
}

func cleanValue(key string, v any) any {
	switch strings.ToLower(key) {
	case "env", "sealed", "secrets", "args", "sha256", "hash", "password", "secret", "headers", "create_key", "got", "output", "stdout", "stderr":
		return hide(v)
	case "command", "health_command", "build", "migrate", "program":
		return programOf(v)
	}
	switch v := v.(type) {
	case string:
		return cleanText(v)
	case []any:
		for i := range v {
			v[i] = cleanValue("", v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = cleanValue(k, v[k])
		}
	}
	return v
}

// hide keeps the names in a table and the length of a list, and no value.
func hide(v any) any {
	switch v := v.(type) {
	case nil:
		return nil
	case []any:
		for i := range v {
			v[i] = hidden
		}
		return v
	case map[string]any:
		for k := range v {
			v[k] = hidden
		}
		return v
	}
	return hidden
}

// programOf keeps the first word of a command, unless that sets a variable.
func programOf(v any) any {
	line, ok := v.(string)
	if list, isList := v.([]any); isList && len(list) > 0 {
		first := programOf(list[0])
		hide(list)
		list[0] = first
		return list
	} else if !ok {
		return hide(v)
	}
	switch words := strings.Fields(line); {
	case len(words) == 0:
		return ""
	case strings.ContainsAny(words[0], `="'`):
		return hidden
	case len(words) == 1:
		return cleanText(words[0])
	default:
		return cleanText(words[0]) + " " + hidden
	}
}

type rule struct {
	sign    string // that the text must contain; spares most texts the search
	pattern *regexp.Regexp
	with    string
}

// rules take the secrets out of a text. They compile at first use, so that no command of ten pays for
// them at its start.
var rules = sync.OnceValue(func() []rule {
	// A reason quotes a program's last words after one of these phrases. Ten's verdict may follow.
	const (
		rest    = `(?s:.*?)(; gave up after \d+ restarts within [\dhms.]+|; it was started twice)?$`
		without = "${1}: " + hidden + "${2}"
	)
	r := func(sign, pattern, with string) rule { return rule{sign, regexp.MustCompile(pattern), with} }
	return []rule{
		r("exit ", `(exit (?:code|status) -?\d+): `+rest, without),
		r("before it accepted", `(before it accepted connections\)); `+rest, without),
		r("startup_timeout", `(startup_timeout (?:allows \S+ s|of [\dhms.]+))[:;] `+rest, without),
		r("malformed", `(malformed (?:HTTP|MIME))`+rest, without),
		r("://", `://[^\s"]*@`, "://"+hidden+"@"),
		r("://", `(?i)(https?://[^\s"/?]*)[/?][^\s"]+`, "${1}/"+hidden),
		r("?", `(/[^\s"?]*)\?[^\s"]+`, "${1}?"+hidden),
		r("ten", `(ten[a-z]?_)(?:[0-9a-f]{12}_[\w-]{43}|[\w-]*[A-Z][\w-]{24,}|[\w-]{24,}[A-Z][\w-]*)`, "${1}"+hidden),
		r("$2", `\$2[a-z]?\$\d\d\$[./\w]{53}`, hidden),
	}
})

func cleanText(text string) string {
	for _, r := range rules() {
		if strings.Contains(text, r.sign) {
			text = r.pattern.ReplaceAllString(text, r.with)
		}
	}
	return text
}
