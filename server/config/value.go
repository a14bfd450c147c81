package config

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// key is one key of a table in tenement.toml, and the place of its value in a T.
type key[T any] struct {
	name string // below the table, dotted
	doc  string // what it means, in a line
	want string // what is allowed, in words
	// set stores a decoded TOML value and reports whether it is allowed.
	set func(*T, any) bool
	// get returns the value as set takes it; nil if the key is better left out.
	get func(*T) any
	// field is the name of the value in the errors of api's Validate.
	field string
}

func (k key[T]) in(field string) key[T] { k.field = field; return k }

func (k key[T]) wants(want string) key[T] { k.want = want; return k }

func names[T any](keys []key[T]) []string {
	out := make([]string, len(keys))
	for i := range keys {
		out[i] = keys[i].name
	}
	return out
}

// valueAt is a key whose value has a place of its own. Read turns what TOML has into what the place
// holds, and reports whether it is allowed; write turns it back.
func valueAt[T, V any](name, doc, want string, at func(*T) *V, read func(any) (V, bool), write func(V) any) key[T] {
	return key[T]{
		name: name, field: name, doc: doc, want: want,
		set: func(t *T, v any) (ok bool) { *at(t), ok = read(v); return ok },
		get: func(t *T) any { return write(*at(t)) },
	}
}

// text is a string that may be empty.
func text[T any, S ~string](name, doc string, at func(*T) *S) key[T] {
	read := func(v any) (S, bool) { s, ok := v.(string); return S(s), ok }
	return valueAt(name, doc, "text in quotes", at, read, func(s S) any {
		if s == "" {
			return nil
		}
		return string(s)
	})
}

// word is a string that may not be empty.
func word[T any, S ~string](name, doc string, at func(*T) *S) key[T] {
	k := text(name, doc, at)
	set := k.set
	k.set = func(t *T, v any) bool { return v != "" && set(t, v) }
	return k
}

func truth[T any](name, doc string, at func(*T) *bool) key[T] {
	read := func(v any) (bool, bool) { b, ok := v.(bool); return b, ok }
	return valueAt(name, doc, "true or false", at, read, func(b bool) any { return b })
}

// count is a whole number from least to most.
func count[T any](name, doc string, least, most int, at func(*T) *int) key[T] {
	want := fmt.Sprintf("a whole number from %d to %d", least, most)
	read := func(v any) (int, bool) {
		n, ok := v.(int64)
		return int(n), ok && int64(least) <= n && n <= int64(most)
	}
	return valueAt(name, doc, want, at, read, func(n int) any { return n })
}

// duration is a number of units or text such as "5m", at least least.
func duration[T any](name, doc string, unit, least time.Duration, at func(*T) *api.Duration) key[T] {
	units := map[time.Duration]string{time.Second: "seconds", time.Millisecond: "milliseconds"}[unit]
	want := fmt.Sprintf(`a number of %s or text such as "90s" or "5m", %s or more`, units, api.Duration(least))
	read := func(v any) (api.Duration, bool) {
		d, ok := toDuration(v, unit)
		return d, ok && d >= api.Duration(least)
	}
	return valueAt(name, doc, want, at, read, func(d api.Duration) any {
		if d.Std()%unit == 0 {
			return int64(d.Std() / unit)
		}
		return d.String()
	})
}

func toDuration(v any, unit time.Duration) (api.Duration, bool) {
	switch v := v.(type) {
	case int64:
		if v > int64(math.MaxInt64/unit) || v < int64(math.MinInt64/unit) {
			return 0, false
		}
		return api.Duration(time.Duration(v) * unit), true
	case float64:
		f := math.Round(v * float64(unit))
		return api.Duration(f), math.Abs(f) < 1<<62 // false for NaN, too
	case string:
		// A bare number in text has the unit of the key, not seconds.
		if f, err := strconv.ParseFloat(v, 64); err == nil {
			return toDuration(f, unit)
		}
		d, err := api.ParseDuration(v)
		return d, err == nil
	default:
		return 0, false
	}
}

// mebibytes is a number of MiB.
func mebibytes[T any](name, doc string, at func(*T) *api.Size) key[T] {
	read := func(v any) (api.Size, bool) {
		switch v := v.(type) {
		case int64:
			return api.Size(v) * api.MiB, v >= 0 && v <= math.MaxInt64/int64(api.MiB)
		case float64:
			return api.Size(v * float64(api.MiB)), v >= 0 && v < 1<<42
		default:
			return 0, false
		}
	}
	return valueAt(name, doc, "a number of MiB, 0 or more", at, read, func(n api.Size) any {
		if n%api.MiB != 0 {
			return float64(n) / float64(api.MiB)
		}
		return int64(n / api.MiB)
	})
}

// size is a number of bytes or text such as "512MiB", at least least.
func size[T any](name, doc string, least api.Size, at func(*T) *api.Size) key[T] {
	want := `text such as "512MiB" or "2GiB", or a number of bytes, ` + least.String() + ` or more`
	read := func(v any) (api.Size, bool) {
		switch v := v.(type) {
		case int64:
			return api.Size(v), api.Size(v) >= least
		case string:
			n, err := api.ParseSize(v)
			return n, err == nil && n >= least
		default:
			return 0, false
		}
	}
	return valueAt(name, doc, want, at, read, func(n api.Size) any { return n.String() })
}

// list is an array of strings.
func list[T any, S ~string](name, doc string, at func(*T) *[]S) key[T] {
	read := func(v any) ([]S, bool) {
		items, ok := v.([]any)
		out := make([]S, len(items))
		for i, item := range items {
			s, isText := item.(string)
			ok = ok && isText
			out[i] = S(s)
		}
		return out, ok
	}
	return valueAt(name, doc, "a list of texts in quotes", at, read, func(all []S) any {
		out := make([]string, len(all))
		for i, s := range all {
			out[i] = string(s)
		}
		return out
	})
}

// table is a table of strings.
func table[T any](name, doc string, at func(*T) *map[string]string) key[T] {
	read := func(v any) (map[string]string, bool) {
		entries, ok := v.(map[string]any)
		out := make(map[string]string, len(entries))
		for name, entry := range entries {
			s, isText := entry.(string)
			ok = ok && isText
			out[name] = s
		}
		return out, ok
	}
	return valueAt(name, doc, "a table of texts in quotes", at, read, func(m map[string]string) any {
		if len(m) == 0 {
			return nil
		}
		return m
	})
}

// shown returns a decoded value for a message: a scalar as it is, anything else by its kind.
func shown(v any) string {
	switch v := v.(type) {
	case string:
		return quoted(v)
	case int64, bool:
		return fmt.Sprint(v)
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	case []any:
		return "a list"
	case map[string]any:
		return "a table"
	default:
		return fmt.Sprintf("the date or time %v", v)
	}
}

// kindOf returns the kind of a decoded value, without the value.
func kindOf(v any) string {
	switch v.(type) {
	case string:
		return "a text"
	case int64, float64:
		return "a number"
	case bool:
		return "a truth value"
	case []any:
		return "a list"
	case map[string]any:
		return "a table"
	default:
		return "a date or time"
	}
}

// quoted is strconv.Quote, shortened.
func quoted(s string) string {
	const most = 120
	if len(s) > most {
		return strconv.Quote(s[:most]) + "…"
	}
	return strconv.Quote(s)
}
