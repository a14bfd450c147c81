package proxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/proxy/route"
)

// PostgreSQL listens before it lets anybody in, and turns away whoever comes in between. The connection
// that wakes it always does. So the first clients of a program's run are looked at, and those of
// PostgreSQL are held as long as it says that it is starting.

// Speaks is what a client's first bytes say of its protocol.
type Speaks string

// The protocols that the proxy tells apart. The empty one has not been looked at.
const (
	SpeaksPostgres Speaks = "postgres"
	SpeaksOther    Speaks = "other"
)

// errSpeaks asks another node what its client speaks.
var errSpeaks = &failure{status: http.StatusPreconditionRequired, text: textUnavailable}

// postgresStartup is a StartupMessage of version 3.0 without its length. As for pg_isready, the user need
// not exist.
const postgresStartup = "\x00\x03\x00\x00user\x00ten\x00\x00"

// postgresWait bounds the answer to it. The program may be no PostgreSQL at all.
const postgresWait = 2 * time.Second

// awaitReady holds a client until a program of this node takes it, or the time for holding is over. The
// program then tells the client itself.
func (c *call) awaitReady(ctx context.Context, backend *route.Backend, to *Destination) error {
	if backend.Ready.Load() {
		return nil
	}
	if to.Speaks == "" && c.peer {
		return errSpeaks
	}
	if to.look() == SpeaksPostgres {
		ctx, cancel := context.WithDeadline(ctx, c.holdLimit())
		defer cancel()
		unlock, err := c.p.probing.Lock(ctx, backend)
		if err != nil {
			return nil //nolint:nilerr // the time is over
		}
		defer unlock()
		for pause := minPause; !backend.Ready.Load() && c.postgresStarts(ctx, backend, to.Port) && c.sleep(pause) == nil; {
			pause = min(2*pause, maxPause)
		}
		if c.gone() {
			return errClientGone
		}
	}
	backend.Ready.Store(true)
	return nil
}

// postgresStarts reports whether a program answers with PostgreSQL's error cannot_connect_now.
func (c *call) postgresStarts(ctx context.Context, backend *route.Backend, port int) bool {
	conn, err := c.dialProgram(ctx, backend.Endpoint, port)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // only a question
	_ = conn.SetDeadline(time.Now().Add(postgresWait))
	_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(4+len(postgresStartup))), postgresStartup...)) // the read tells
	answer := make([]byte, 512)
	n, _ := io.ReadAtLeast(conn, answer, 1) // an error comes in one piece
	return n > 0 && answer[0] == 'E' && bytes.Contains(answer[:n], []byte("\x00C57P03\x00"))
}

// look returns what the client speaks. It may wait a moment for the client's first bytes.
func (to *Destination) look() Speaks {
	if to.Speaks == "" {
		if to.Speaks = SpeaksOther; to.peek != nil {
			to.Speaks = SpeaksOf(to.peek())
		}
	}
	return to.Speaks
}

// SpeaksOf judges a client's first bytes. PostgreSQL's are a short length, and the version 3 or the code of
// a request.
func SpeaksOf(first []byte) Speaks {
	if len(first) >= 8 && first[0] == 0 && first[1] == 0 {
		if major := binary.BigEndian.Uint16(first[4:]); major == 3 || major == 1234 {
			return SpeaksPostgres
		}
	}
	return SpeaksOther
}
