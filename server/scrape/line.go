package scrape

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
)

// exported goes before a name that a program may not use. Prometheus does the same with labels.
const exported = "exported_"

const (
	maxLabels = 64
	blanks    = " \t"
)

type label struct{ name, value string }

// sample is one line of a page.
type sample struct {
	name   string
	labels []label
	value  float64
}

// parseSample reads `name{label="value"} 1`. It ignores a timestamp and an exemplar: a program's
// clock must not decide where its values land. The errors quote nothing, because the page may be
// anything that the program serves.
func parseSample(line string) (s sample, err error) {
	if line[0] == '{' {
		return s, errors.New("a name is in quotes; want names of ':', '_', a-z, A-Z and 0-9")
	}
	end := strings.IndexAny(line, "{"+blanks)
	if end < 0 || !api.ValidMetricName(line[:end]) {
		return s, errors.New("want a name of a-z, A-Z, 0-9, _ and :, then labels and a number")
	}
	s.name = line[:end]
	rest, labelled := strings.CutPrefix(strings.TrimLeft(line[end:], blanks), "{")
	if labelled {
		if s.labels, rest, err = parseLabels(rest); err != nil {
			return s, err
		}
	}
	rest = strings.TrimLeft(rest, blanks)
	if end := strings.IndexAny(rest, blanks); end >= 0 {
		if after := strings.TrimLeft(rest[end:], blanks); after != "" && !strings.ContainsRune("#-+0123456789", rune(after[0])) {
			return s, errors.New("want nothing but a timestamp after the value")
		}
		rest = rest[:end]
	}
	if s.value, err = strconv.ParseFloat(rest, 64); err != nil {
		return s, errors.New("want a number as the value")
	}
	return s, nil
}

// parseLabels reads what follows the opening brace, and returns what follows the closing one.
func parseLabels(text string) (labels []label, rest string, _ error) {
	for {
		text = strings.TrimLeft(text, blanks)
		if rest, closed := strings.CutPrefix(text, "}"); closed {
			// To Prometheus an empty label is no label.
			return slices.DeleteFunc(labels, func(l label) bool { return l.value == "" }), rest, nil
		}
		name, after, _ := strings.Cut(text, "=")
		name = strings.TrimRight(name, blanks)
		value, after, quoted := unquote(strings.TrimLeft(after, blanks))
		switch {
		case !api.ValidLabelName(name) || !quoted:
			return nil, "", errors.New(`want labels as name="value", with names of a-z, A-Z, 0-9 and _`)
		case valueOf(labels, name) != "":
			return nil, "", errors.New("a label is there twice")
		case len(labels) == maxLabels:
			return nil, "", errors.New("want at most " + strconv.Itoa(maxLabels) + " labels")
		}
		labels = append(labels, label{name, printable(value)})
		text = strings.TrimPrefix(strings.TrimLeft(after, blanks), ",")
	}
}

var (
	unescape   = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\"`, `"`)
	escape     = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
	escapeHelp = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
)

func unquote(text string) (value, rest string, ok bool) {
	if !strings.HasPrefix(text, `"`) {
		return "", "", false
	}
	plain := true
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			plain = false
			i++
		case '"':
			if value = text[1:i]; !plain {
				value = unescape.Replace(value)
			}
			return value, text[i+1:], true
		}
	}
	return "", "", false
}

// printable replaces control characters and bytes that are not UTF-8. One such byte would make
// Prometheus refuse the server's whole page.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

func valueOf(labels []label, name string) string {
	for _, l := range labels {
		if l.name == name {
			return l.value
		}
	}
	return ""
}

// seriesOf returns name{labels} with the labels of ref, in one spelling for equal series. It changes
// labels.
func seriesOf(name string, labels []label, ref api.Ref) string {
	for i, l := range labels {
		if !api.ReservedLabel(l.name) {
			continue
		}
		free := exported + l.name
		for valueOf(labels, free) != "" {
			free = exported + free
		}
		labels[i].name = free
	}
	labels = append(labels, label{"service", ref.Service}, label{"instance", ref.ID})
	slices.SortFunc(labels, func(a, b label) int { return strings.Compare(a.name, b.name) })
	out, before := []byte(name), byte('{')
	for _, l := range labels {
		if l.value != "" {
			out = append(append(append(out, before), l.name...), `="`...)
			out, before = append(append(out, escape.Replace(l.value)...), '"'), ','
		}
	}
	if before == ',' {
		out = append(out, '}')
	}
	return string(out)
}

func appendLine(to []byte, series string, value float64) []byte {
	return append(strconv.AppendFloat(append(append(to, series...), ' '), value, 'g', -1, 64), '\n')
}
