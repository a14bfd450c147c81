package httpapi

import (
	"reflect"
	"strings"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// jsonField is a field of a struct as JSON knows it.
type jsonField struct {
	name     string
	index    int
	typ      reflect.Type
	optional bool // left out when empty
	embedded bool // its fields belong to the outer object
	ignored  bool // a body may have it, but the struct has not
}

// fieldsOf lists a struct's JSON fields in order.
func fieldsOf(t reflect.Type) []jsonField {
	var out []jsonField
	for i := range t.NumField() {
		f := t.Field(i)
		tag, hasTag := f.Tag.Lookup("json")
		name, options, _ := strings.Cut(tag, ",")
		switch {
		case f.Anonymous && !hasTag:
			out = append(out, jsonField{index: i, typ: f.Type, embedded: true})
			continue
		case !f.IsExported() || name == "-":
			continue
		case name == "":
			name = f.Name
		}
		out = append(out, jsonField{name: name, index: i, typ: f.Type, optional: strings.Contains(options, "omit")})
	}
	return out
}

func namesOf(fields []jsonField) []string {
	out := make([]string, 0, len(fields))
	for _, f := range fields {
		if !f.ignored {
			out = append(out, f.name)
		}
	}
	return out
}

// closest returns the known word that is at most two edits away from what was written,
// one for a short word; "" when there is none.
func closest(word string, known []string) string {
	best, near := "", 3
	if len(word) < 5 {
		near = 2
	}
	for _, k := range known {
		if d := typed.Distance(word, k); d < near {
			best, near = k, d
		}
	}
	return best
}
