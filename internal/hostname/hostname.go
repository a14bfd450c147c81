// Package hostname reads DNS names, and tells how they stand to the public suffix list.
package hostname

import (
	"strings"

	"golang.org/x/net/idna"
	"golang.org/x/net/publicsuffix"
)

// Private reports whether nobody can register a name or a parent of it, as with localhost and
// home.internal. No public authority certifies such a name.
func Private(name string) bool {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	suffix, icann := publicsuffix.PublicSuffix(name)
	return !icann && !strings.Contains(suffix, ".") || !strings.Contains(name, ".") || strings.HasSuffix(name, ".arpa")
}

// Registered returns the part of a name that its owner has registered: example.co.uk for
// a.example.co.uk. Authorities count certificates by it.
func Registered(name string) string {
	name = strings.TrimPrefix(name, "*.")
	if registered, err := publicsuffix.EffectiveTLDPlusOne(name); err == nil {
		return registered
	}
	return name
}

// Normal returns a name that somebody has typed as DNS and browsers send it: in lower case, without
// the last dot, and bücher.example as xn--bcher-kva.example. What is no name stays invalid.
func Normal(name string) string {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if ascii, err := idna.Lookup.ToASCII(name); err == nil {
		return ascii
	}
	return name
}
