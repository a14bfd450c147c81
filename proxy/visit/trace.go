package visit

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"net/http"
	"strings"
)

// The fields of W3C Trace Context, by their canonical names.
const (
	HeaderParent = "Traceparent"
	HeaderState  = "Tracestate"
)

// The layout of a traceparent: 00-{trace}-{span}-{flags}.
const (
	traceAt    = 3
	spanAt     = 36
	flagsAt    = 53
	parentSize = 55
)

// The flags of a traceparent.
const (
	flagSampled = 1
	flagRandom  = 2
)

// Parent is the content of a traceparent field.
type Parent struct {
	Trace [16]byte
	Span  [8]byte
	Flags byte
}

// Valid reports whether p names a span.
func (p Parent) Valid() bool { return p.Trace != [16]byte{} && p.Span != [8]byte{} }

// String returns the field's value.
func (p Parent) String() string {
	b := append(make([]byte, 0, parentSize), "00-"...)
	b = append(hex.AppendEncode(b, p.Trace[:]), '-')
	b = append(hex.AppendEncode(b, p.Span[:]), '-')
	return string(hex.AppendEncode(b, []byte{p.Flags}))
}

// Flag returns the sampled flag of a request's traceparent, and whether there is one. It looks at the
// field's shape only, so that a request that is not traced costs no parsing.
func Flag(h http.Header) (sampled, ok bool) {
	v := h[HeaderParent]
	if len(v) != 1 || len(v[0]) < parentSize || v[0][flagsAt-1] != '-' {
		return false, false
	}
	n, ok := digit(v[0][parentSize-1])
	return n&flagSampled != 0, ok
}

// ParentOf returns a request's traceparent; zero if it has no valid one. A later version may have more
// parts.
func ParentOf(h http.Header) Parent {
	v := h[HeaderParent]
	if len(v) != 1 || len(v[0]) < parentSize {
		return Parent{}
	}
	s := v[0]
	var p Parent
	var version, flags [1]byte
	ok := s[traceAt-1] == '-' && s[spanAt-1] == '-' && s[flagsAt-1] == '-' &&
		decode(version[:], s) && decode(p.Trace[:], s[traceAt:]) && decode(p.Span[:], s[spanAt:]) && decode(flags[:], s[flagsAt:])
	if !ok || !p.Valid() || version[0] == 0xff || len(s) > parentSize && (version[0] == 0 || s[parentSize] != '-') {
		return Parent{}
	}
	p.Flags = flags[0]
	return p
}

// decode fills dst from the beginning of s. Unlike encoding/hex it refuses capitals, as the standard does.
func decode(dst []byte, s string) bool {
	for i := range dst {
		high, ok1 := digit(s[2*i])
		low, ok2 := digit(s[2*i+1])
		if !ok1 || !ok2 {
			return false
		}
		dst[i] = high<<4 | low
	}
	return true
}

func digit(c byte) (byte, bool) {
	switch {
	case '0' <= c && c <= '9':
		return c - '0', true
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10, true
	default:
		return 0, false
	}
}

// Trace is a request's place in a trace.
type Trace struct {
	// Next is the traceparent that the program, or the next node, is sent.
	Next  Parent
	State string // tracestate, not checked
}

// Traced reports whether the request is traced.
func (v *Visit) Traced() bool { return v.Trace.Next.Valid() }

// StartTrace continues the caller's trace, or begins a new one. It changes the request's fields for the
// next hop.
func (v *Visit) StartTrace(h http.Header) {
	next := Parent{Trace: v.Caller.Trace, Span: NewSpanID(), Flags: v.Caller.Flags&flagRandom | flagSampled}
	if v.Caller.Valid() {
		v.Trace.State = strings.Join(h[HeaderState], ",")
	} else {
		high, low := NewSpanID(), NewSpanID()
		copy(next.Trace[copy(next.Trace[:], high[:]):], low[:])
		delete(h, HeaderState) // it belongs to no trace
	}
	v.Trace.Next = next
	h[HeaderParent] = []string{next.String()}
}

// NewSpanID returns a random id that is not zero.
func NewSpanID() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1)) //nolint:gosec // a name, not a secret
	return id
}
