// Package typed reads text that people have typed, pasted or saved: tokens, secrets, addresses.
package typed

import (
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Text returns a text without the blanks, line ends and byte-order marks that editors, shells and
// Windows put around it.
func Text[T ~string | ~[]byte](in T) string {
	return strings.TrimFunc(Decode(in), func(r rune) bool {
		return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == 0
	})
}

// Decode returns the text of a file without its byte-order mark. By that mark it recognises UTF-16,
// which > in Windows PowerShell writes.
func Decode[T ~string | ~[]byte](in T) string {
	s := string(in)
	var order binary.ByteOrder
	switch {
	case strings.HasPrefix(s, "\xff\xfe"):
		order = binary.LittleEndian
	case strings.HasPrefix(s, "\xfe\xff"):
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(s)/2)
		for i := range units {
			units[i] = order.Uint16([]byte(s[2*i:]))
		}
		s = string(utf16.Decode(units))
	}
	return strings.TrimPrefix(s, "\ufeff")
}
