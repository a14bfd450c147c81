// Package httpfield reads a field line of HTTP/1 in one pass.
package httpfield

import (
	"net/textproto"

	"golang.org/x/net/http/httpguts"
)

var token = func() (is [256]bool) {
	for c := range is {
		is[c] = httpguts.IsTokenRune(rune(c))
	}
	return is
}()

// Parse returns the canonical name and the trimmed value of a line without its end. It reports whether
// both are valid (RFC 9110, 5.1 and 5.5).
func Parse(line string) (key, value string, ok bool) {
	colon, canonical := 0, true
	for first := true; colon < len(line) && token[line[colon]]; colon++ {
		c := line[colon]
		if first && 'a' <= c && c <= 'z' || !first && 'A' <= c && c <= 'Z' {
			canonical = false
		}
		first = c == '-'
	}
	if colon == 0 || colon == len(line) || line[colon] != ':' {
		return "", "", false
	}
	key, value = line[:colon], line[colon+1:]
	for i := range len(value) { // before trimming, which would hide a stray CR
		if c := value[i]; c < ' ' && c != '\t' || c == 0x7f {
			return "", "", false
		}
	}
	if !canonical {
		key = textproto.CanonicalMIMEHeaderKey(key)
	}
	return key, textproto.TrimString(value), true
}
