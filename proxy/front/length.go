package front

import (
	"bytes"
	"sync/atomic"
)

// lengthWatch remembers whether "content-length" was ever read from a connection. A request with both
// that field and Transfer-Encoding must end its connection (RFC 9112, 6.1), but net/http drops the field
// silently. It can't be told here which request the field belonged to, so seen stays set: closing a
// connection in vain costs less than keeping one in error.
type lengthWatch struct {
	seen atomic.Bool
	tail [len(lengthName) - 1]byte // the last bytes that were read before
	have int
}

const lengthName = "content-length"

// dashAt is the index of the dash in lengthName. Dashes are rare, so that searching for them first is
// cheap.
const dashAt = len("content")

// see looks at bytes that were read. Reads of one connection don't overlap.
func (w *lengthWatch) see(p []byte) {
	if len(p) == 0 || w.seen.Load() {
		return
	}
	if w.have > 0 { // the name may have been cut in two
		var seam [2 * (len(lengthName) - 1)]byte
		n := copy(seam[:], w.tail[:w.have])
		n += copy(seam[n:], p[:min(len(p), len(lengthName)-1)])
		if hasLength(seam[:n]) {
			w.seen.Store(true)
			return
		}
	}
	if hasLength(p) {
		w.seen.Store(true)
		return
	}
	w.keepTail(p)
}

func (w *lengthWatch) keepTail(p []byte) {
	if len(p) >= len(w.tail) {
		w.have = copy(w.tail[:], p[len(p)-len(w.tail):])
		return
	}
	if over := w.have + len(p) - len(w.tail); over > 0 {
		w.have = copy(w.tail[:], w.tail[over:w.have])
	}
	w.have += copy(w.tail[w.have:], p)
}

func hasLength(p []byte) bool {
	for at := 0; ; at++ {
		i := bytes.IndexByte(p[at:], '-')
		if i < 0 {
			return false
		}
		at += i
		if at >= dashAt && len(p)-at >= len(lengthName)-dashAt &&
			bytes.EqualFold(p[at-dashAt:at+len(lengthName)-dashAt], []byte(lengthName)) {
			return true
		}
	}
}
