package httpfield

import (
	"net/http"
	"strings"
	"testing"

	"golang.org/x/net/http/httpguts"
)

// FuzzParse holds Parse to the libraries' functions.
func FuzzParse(f *testing.F) {
	for _, line := range []string{"Host: a", "x-fORWARDED-for:\t1 ", "A--b_c:", "A : b", ": b", "A", "A: b\r", "A: \x7f", "\xe9: b", "A: \xe9:"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		name, text, want := strings.Cut(line, ":")
		want = want && httpguts.ValidHeaderFieldName(name) && httpguts.ValidHeaderFieldValue(text)
		key, value, ok := Parse(line)
		if ok != want || ok && (key != http.CanonicalHeaderKey(name) || value != strings.Trim(text, " \t")) {
			t.Fatalf("%q: got %q, %q, %v", line, key, value, ok)
		}
	})
}
