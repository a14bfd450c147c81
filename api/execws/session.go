// Package execws carries a command of 'ten exec' over a WebSocket: from the client to a server, and
// from that server to the instance's node. docs/api.md describes the messages.
//
// Each side acknowledges data once it has passed them on, and the sender waits for that. So each side
// always reads its connection, and notices at once that the other has gone, even while the command
// reads no input or a pager takes no output.
package execws

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/tenement-fleet/tenement/api"
)

// The first byte of a message is its kind.
const (
	kindStdin  = 0 // empty at the end of the input
	kindStdout = 1
	kindStderr = 2
	kindResult = 3
	kindResize = 4
	kindAck    = 5
	kindStart  = 6
)

const (
	window     = 32       // data messages that may be unacknowledged
	maxData    = 32 << 10 // bytes in one of them
	maxMessage = 1 << 20

	pingEvery = 15 * time.Second
	pingWait  = 45 * time.Second
)

// result is the server's last message. Exactly one field is set.
type result struct {
	Code  *int         `json:"exit_code,omitempty"`
	Error *api.Problem `json:"error,omitempty"`
}

// session is one side of a connection.
type session struct {
	conn    *websocket.Conn
	inbox   chan []byte         // closed when the connection has ended
	unacked chan struct{}       // holds an element for each unacknowledged message
	resized chan api.WindowSize // holds the newest size

	life context.Context //nolint:containedctx // ends with the connection; its cause says why
	wg   sync.WaitGroup
}

func newSession(conn *websocket.Conn) *session {
	return &session{
		conn: conn, inbox: make(chan []byte, window+1), // the start and the result are outside the window
		unacked: make(chan struct{}, window), resized: make(chan api.WindowSize, 1),
	}
}

// open starts to read a connection. The session lasts until close, whatever becomes of ctx.
func open(ctx context.Context, conn *websocket.Conn) *session {
	s := newSession(conn)
	conn.SetReadLimit(maxMessage)
	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	s.life = life
	lost := func(err error) {
		end(api.Errorf(api.CodeUnavailable, "the connection to the command broke, which ends it: check what it has done before you run it again: %v", err))
	}
	s.wg.Go(func() { lost(s.read(life)); close(s.inbox) })
	s.wg.Go(func() { lost(s.ping(life)) })
	return s
}

func (s *session) hangUp() { _ = s.conn.CloseNow() } // it may be closed already

func (s *session) close() {
	s.hangUp()
	s.wg.Wait()
}

func (s *session) read(ctx context.Context) error {
	for {
		_, message, err := s.conn.Read(ctx)
		if err == nil {
			err = s.receive(message)
		}
		if err != nil {
			return err
		}
	}
}

// receive takes in one message. It never blocks.
func (s *session) receive(message []byte) error {
	if len(message) == 0 {
		return errors.New("read message: it is empty")
	}
	switch message[0] {
	case kindAck:
		discardOne(s.unacked)
	case kindResize:
		var size api.WindowSize
		if err := json.Unmarshal(message[1:], &size); err != nil {
			return fmt.Errorf("read window size: %w", err)
		}
		discardOne(s.resized)
		s.resized <- size
	case kindStdin, kindStdout, kindStderr, kindStart, kindResult:
		select {
		case s.inbox <- message:
		default:
			return fmt.Errorf("read message: more than %d are unacknowledged", window)
		}
	default: // a later version's
	}
	return nil
}

func discardOne[T any](ch <-chan T) {
	select {
	case <-ch:
	default:
	}
}

// ping returns when the other side has vanished without closing the connection.
func (s *session) ping(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pingEvery):
		}
		wait, cancel := context.WithTimeout(ctx, pingWait)
		err := s.conn.Ping(wait)
		cancel()
		if err != nil {
			return err
		}
	}
}

func (s *session) send(kind byte, body []byte) error {
	return s.conn.Write(s.life, websocket.MessageBinary, append([]byte{kind}, body...))
}

func (s *session) sendJSON(kind byte, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	return s.send(kind, body)
}

// sendData waits for room in the window, and sends one message.
func (s *session) sendData(kind byte, data []byte) error {
	select {
	case s.unacked <- struct{}{}:
		return s.send(kind, data)
	case <-s.life.Done():
		return context.Cause(s.life)
	}
}

func (s *session) ack() { _ = s.send(kindAck, nil) } // read reports a broken connection

// writer sends one of the three streams.
type writer struct {
	*session
	kind byte
}

// Write implements io.Writer.
func (w writer) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxData) {
		if err := w.sendData(w.kind, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}
