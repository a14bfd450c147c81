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

// PostgreSQL and Redis listen before they serve anybody, and turn away whoever comes in between. The
// connection that wakes them always does. So the first clients of a program's run are looked at, and
// theirs are held as long as the program says that it is starting.

// Speaks is what a client's first bytes say of its protocol.
type Speaks string

// The protocols that the proxy tells apart. The empty one has not been looked at.
const (
	SpeaksPostgres Speaks = "postgres"
	SpeaksRedis    Speaks = "redis"
	SpeaksOther    Speaks = "other"
)

// errSpeaks asks another node what its client speaks.
var errSpeaks = &failure{status: http.StatusPreconditionRequired, text: textUnavailable}

// postgresStartup is a StartupMessage of version 3.0 without its length. As for pg_isready, the user need
// not exist.
const postgresStartup = "\x00\x03\x00\x00user\x00ten\x00\x00"

// redisPing is answered with -LOADING while Redis or Valkey reads its data. One that wants a password
// answers -NOAUTH either way, so its clients can't be held.
const redisPing = "*1\r\n$4\r\nPING\r\n"

// answerWait bounds the answer to either. The program may be something else.
const answerWait = 2 * time.Second

// awaitReady holds a client until a program of this node takes it, or the time for holding is over. The
// program then tells the client itself.
func (c *call) awaitReady(ctx context.Context, backend *route.Backend, to *Destination) error {
	if backend.Ready.Load() {
		return nil
	}
	if to.Speaks == "" && c.peer {
		return errSpeaks
	}
	if speaks := to.look(); speaks == SpeaksPostgres || speaks == SpeaksRedis {
		ctx, cancel := context.WithDeadline(ctx, c.holdLimit())
		defer cancel()
		unlock, err := c.p.probing.Lock(ctx, backend)
		if err != nil {
			return nil //nolint:nilerr // the time is over
		}
		defer unlock()
		for pause := minPause; !backend.Ready.Load() && c.stillStarts(ctx, backend, to) && c.sleep(pause) == nil; {
			pause = min(2*pause, maxPause)
		}
		if c.gone() {
			return errClientGone
		}
	}
	backend.Ready.Store(true)
	return nil
}

// stillStarts reports whether a program answers with Redis's error LOADING, or with PostgreSQL's
// cannot_connect_now.
func (c *call) stillStarts(ctx context.Context, backend *route.Backend, to *Destination) bool {
	conn, err := c.dialProgram(ctx, backend.Endpoint, to.Port)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // only a question
	_ = conn.SetDeadline(time.Now().Add(answerWait))
	ask := func(question []byte) []byte {
		_, _ = conn.Write(question) // the read tells
		answer := make([]byte, 512)
		n, _ := io.ReadAtLeast(conn, answer, 1) // an error comes in one piece
		return answer[:n]
	}
	if to.Speaks == SpeaksRedis {
		return bytes.HasPrefix(ask([]byte(redisPing)), []byte("-LOADING"))
	}
	answer := ask(append(binary.BigEndian.AppendUint32(nil, uint32(4+len(postgresStartup))), postgresStartup...))
	return bytes.HasPrefix(answer, []byte("E")) && bytes.Contains(answer, []byte("\x00C57P03\x00"))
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
// a request. Those of Redis begin an array of strings.
func SpeaksOf(first []byte) Speaks {
	if count, ok := bytes.CutPrefix(first, []byte("*")); ok && bytes.HasPrefix(bytes.TrimLeft(count, "0123456789"), []byte("\r\n$")) {
		return SpeaksRedis
	}
	if len(first) >= 8 && first[0] == 0 && first[1] == 0 {
		if major := binary.BigEndian.Uint16(first[4:]); major == 3 || major == 1234 {
			return SpeaksPostgres
		}
	}
	return SpeaksOther
}
