package scrape

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

func namesOf(own []*dto.MetricFamily) ownNames {
	out := ownNames{}
	for _, mf := range own {
		f := family{mf.GetName(), kind(strings.ToLower(mf.GetType().String()))}
		for _, name := range f.names() {
			out[name] = f
		}
	}
	return out
}

// merged is a family of the server's page.
type merged struct {
	kind  kind
	help  string
	lines [][]byte
}

// merge joins blocks by name. Where two families want one name, each series of both is untyped, and
// keeps its name, labels and value.
func merge(blocks []*block) map[string]*merged {
	first, contested := map[string]family{}, map[string]bool{}
	for _, b := range blocks {
		for _, name := range b.names() {
			if f, ok := first[name]; !ok {
				first[name] = b.family
			} else if f != b.family {
				contested[name] = true
			}
		}
	}
	out := map[string]*merged{}
	add := func(f family, help string, lines []byte) {
		m := out[f.name]
		if m == nil {
			m = &merged{kind: f.kind}
			out[f.name] = m
		}
		m.help, m.lines = cmp.Or(m.help, help), append(m.lines, lines)
	}
	for _, b := range blocks {
		if !slices.ContainsFunc(b.names(), func(name string) bool { return contested[name] }) {
			add(b.family, b.help, b.lines)
			continue
		}
		for line := range bytes.Lines(b.lines) {
			add(family{string(line[:bytes.IndexAny(line, "{ ")]), untyped}, b.help, line)
		}
	}
	return out
}

// writePage writes the server's own families and the blocks in the text format. The server's keep
// their type and help, whatever programs say about go_* and process_*.
func writePage(to io.Writer, own []*dto.MetricFamily, blocks []*block) error {
	w := bufio.NewWriterSize(to, 32<<10) // repeats its first error at Flush
	names := namesOf(own)
	joining := map[string][]*block{}
	var others []*block
	for _, b := range blocks {
		if _, ok := names[b.name]; ok {
			joining[b.name] = append(joining[b.name], b)
		} else {
			others = append(others, b)
		}
	}
	for _, mf := range own {
		if _, err := expfmt.MetricFamilyToText(w, mf); err != nil {
			return fmt.Errorf("write %s: %w", mf.GetName(), err)
		}
		for _, b := range joining[mf.GetName()] {
			_, _ = w.Write(b.lines)
		}
	}
	families := merge(others)
	for _, name := range slices.Sorted(maps.Keys(families)) {
		m := families[name]
		if m.help != "" {
			fmt.Fprintf(w, "# HELP %s %s\n", name, escapeHelp.Replace(m.help))
		}
		fmt.Fprintf(w, "# TYPE %s %s\n", name, m.kind)
		for _, lines := range m.lines {
			_, _ = w.Write(lines)
		}
	}
	return w.Flush()
}
