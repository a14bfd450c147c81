package stream

import "time"

// FirstWait is how long a client may take to speak first. A client sends its first bytes right after its
// side of the handshake, so distance adds nothing.
const FirstWait = 20 * time.Millisecond

// Opening is what the first bytes of a client are.
type Opening int

// The openings.
const (
	Plain      Opening = iota // anything else: the program's business
	Unclear                   // the start of one of the following
	TLSHello                  // a record of TLS with a ClientHello
	SSLRequest                // PostgreSQL asks whether it may begin TLS
	GSSRequest                // PostgreSQL asks the same for GSSAPI
)

// The two requests of PostgreSQL: a length and a code.
const (
	SSLRequestBytes = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	gssRequestBytes = "\x00\x00\x00\x08\x04\xd2\x16\x30"
)

// OpeningOf judges the first bytes of a client, however few.
func OpeningOf(p []byte) Opening {
	const handshake, major, clientHello = 22, 3, 1
	switch head := string(p[:min(len(p), len(SSLRequestBytes))]); {
	case head == SSLRequestBytes:
		return SSLRequest
	case head == gssRequestBytes:
		return GSSRequest
	case head == SSLRequestBytes[:len(head)]:
		return Unclear
	case p[0] != handshake, len(p) > 1 && p[1] != major, len(p) > 2 && p[2] > 4, len(p) > 5 && p[5] != clientHello:
		return Plain
	case len(p) > 5:
		return TLSHello
	}
	return Unclear
}
