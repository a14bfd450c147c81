package history

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// differences lists in words what has changed in an object.
type differences []string

func (d differences) String() string { return strings.Join(d, ", ") }

// value names both values, which must be no secrets.
func (d *differences) value(name string, was, is any) {
	if was != is {
		*d = append(*d, fmt.Sprintf("%s from %s to %s", name, cmp.Or(fmt.Sprint(was), "none"), cmp.Or(fmt.Sprint(is), "none")))
	}
}

// path names both paths of a URL. A query may hold a secret.
func (d *differences) path(name, was, is string) {
	a, _, _ := strings.Cut(was, "?")
	b, _, _ := strings.Cut(is, "?")
	if d.value(name, a, b); a == b && was != is {
		*d = append(*d, changeInWords(name))
	}
}

// variables names the variables that differ, and never their values.
func (d *differences) variables(what string, was, is map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(is)) {
		if old, ok := was[name]; !ok {
			*d = append(*d, what+" "+name+" set")
		} else if old != is[name] {
			*d = append(*d, what+" "+name+" changed")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(was)) {
		if _, ok := is[name]; !ok {
			*d = append(*d, what+" "+name+" removed")
		}
	}
}

// bookkeeping lists the fields that the cluster writes into every object.
var bookkeeping = []string{"revision", "created_at", "updated_at", "create_key"}

// fields compares two structs, given as pointers, except for the fields with some JSON names. It tells
// the values of numbers, switches and enumerations. Free text, lists and tables may hold secrets, so
// it only names those. That also holds for fields that are added later.
func (d *differences) fields(was, is any, except ...string) {
	a, b := reflect.ValueOf(was).Elem(), reflect.ValueOf(is).Elem()
	for i := range a.NumField() {
		f := a.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || slices.Contains(except, name) || slices.Contains(bookkeeping, name) {
			continue
		}
		switch x, y := a.Field(i), b.Field(i); {
		case showable(f.Type):
			d.value(name, shown(x), shown(y))
		case !reflect.DeepEqual(x.Interface(), y.Interface()) && (!empty(x) || !empty(y)):
			*d = append(*d, changeInWords(name))
		}
	}
}

func showable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer:
		return showable(t.Elem())
	case reflect.Bool, reflect.Int, reflect.Int64, reflect.Uint64:
		return true
	default:
		return t.Kind() == reflect.String && t != reflect.TypeFor[string]()
	}
}

func shown(v reflect.Value) string {
	if v = reflect.Indirect(v); !v.IsValid() {
		return ""
	}
	return fmt.Sprint(v.Interface())
}

func empty(v reflect.Value) bool {
	return v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}
