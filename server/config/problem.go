package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// Problem is one thing that is wrong with the configuration.
type Problem struct {
	File string `json:"file,omitempty"` // empty: a variable or a flag
	Line int    `json:"line,omitempty"` // from 1; 0: the file as a whole
	Key  string `json:"key,omitempty"`  // dotted key, variable or flag
	Got  string `json:"got"`            // the value, as it is written there
	Want string `json:"want"`           // what is allowed
	Hint string `json:"hint,omitempty"` // what to do about it

	setting string // the setting, whether from a file, a variable or a flag
}

// Error implements error: `FILE:LINE: KEY: got GOT, want WANT (HINT)`. A hint at a similar name
// comes before WANT.
func (p *Problem) Error() string {
	var b strings.Builder
	if p.File != "" {
		b.WriteString(p.File)
		if p.Line > 0 {
			b.WriteString(":" + strconv.Itoa(p.Line))
		}
		b.WriteString(": ")
	}
	if p.Key != "" {
		b.WriteString(p.Key + ": ")
	}
	b.WriteString("got " + p.Got)
	if strings.HasPrefix(p.Hint, didYou) {
		b.WriteString(" (" + p.Hint + ")")
	}
	b.WriteString(", want " + p.Want)
	if p.Hint != "" && !strings.HasPrefix(p.Hint, didYou) {
		b.WriteString(" (" + p.Hint + ")")
	}
	return b.String()
}

// Problems are all [Problem]s of one configuration, in the order of the file. Those of variables
// and flags come last.
type Problems []Problem

// Error implements error: one problem a line.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i := range ps {
		lines[i] = ps[i].Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap exposes each problem to errors.As.
func (ps Problems) Unwrap() []error {
	out := make([]error, len(ps))
	for i := range ps {
		out[i] = &ps[i]
	}
	return out
}

func (ps Problems) err() error {
	if len(ps) == 0 {
		return nil
	}
	ps.sort()
	return ps
}

func (ps Problems) sort() {
	slices.SortStableFunc(ps, func(a, b Problem) int {
		if (a.File == "") != (b.File == "") {
			return strings.Compare(b.File, a.File)
		}
		return cmp.Or(cmp.Compare(a.Line, b.Line), strings.Compare(a.Key, b.Key))
	})
}

// add reports a problem with the key at path.
func (l *loader) add(path []string, got, want, hint string) {
	l.problems = append(l.problems, l.problem(path, got, want, hint))
}

// miss reports that this machine lacks what the key at path names.
func (l *loader) miss(path []string, got, want, hint string) {
	l.cfg.Missing = append(l.cfg.Missing, l.problem(path, got, want, hint))
}

func (l *loader) problem(path []string, got, want, hint string) Problem {
	return Problem{File: l.cfg.File, Line: l.doc.line(path), Key: dotted(path), Got: got, Want: want, Hint: hint}
}

// fewKeys is the most keys that a message lists in full.
const fewKeys = 5

// unknown reports an unknown key at path.
func (l *loader) unknown(path, known []string) {
	last := path[len(path)-1]
	if hint := dockerHint(path); hint != "" {
		l.add(path, "an unknown key", "a key of ten, not of Docker", hint)
		return
	}
	known = slices.Sorted(slices.Values(known))
	want := "one of " + strings.Join(known, ", ")
	if len(known) > fewKeys && len(path) > 1 {
		near := likeliest(last, known)
		want = "a key such as " + near[0] + ", " + near[1] + " or " + near[2]
	}
	l.add(path, "an unknown key", want, cmp.Or(didYouMean(last, known), elsewhere(path)))
}

const didYou = "did you mean "

// didYouMean returns a hint at the most similar name; "" if none is similar.
func didYouMean(got string, known []string) string {
	best, least := "", max(1, len(got)/3)+1
	for _, name := range known {
		if d := typed.Distance(got, name); d < least {
			best, least = name, d
		}
	}
	if best == "" {
		return ""
	}
	return didYou + strconv.Quote(best) + "?"
}
