package execws

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/tenement-fleet/tenement/api"
)

// Connect sends a GET with these headers over HTTP/1.1. It returns a refusal as an error.
type Connect func(ctx context.Context, header http.Header) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (c Connect) RoundTrip(r *http.Request) (*http.Response, error) { return c(r.Context(), r.Header) }

func dial(ctx context.Context, connect Connect) (*websocket.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	var refusal error
	through := Connect(func(ctx context.Context, header http.Header) (res *http.Response, _ error) {
		res, refusal = connect(ctx, header)
		return res, refusal
	})
	conn, _, err := websocket.Dial(ctx, "ws://ten", &websocket.DialOptions{HTTPClient: &http.Client{Transport: through}}) //nolint:bodyclose // the body is conn
	if refusal != nil {
		return nil, refusal
	}
	return conn, err
}

// Run has the other side run a command, and returns the command's exit code.
func Run(ctx context.Context, connect Connect, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	if slices.ContainsFunc(req.Command, func(arg string) bool { return !utf8.ValidString(arg) }) { // JSON would alter them
		return 0, &api.FieldError{Field: "command", Got: "bytes that are not UTF-8", Want: "text"}
	}
	conn, err := dial(ctx, connect)
	if err != nil {
		return 0, err
	}
	s := open(ctx, conn)
	defer s.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, s.hangUp)()
	if err := s.sendJSON(kindStart, req); err != nil {
		return 0, fmt.Errorf("send command: %w", err)
	}
	go s.sendInput(streams.Stdin, cancel) // not awaited: nothing interrupts a Read of a terminal
	s.wg.Go(func() { s.sendSizes(streams.Resized) })
	code, err := s.copyOutput(streams)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return code, err
}

// sendInput sends in and its end. After an error of in it calls fail instead: the command must not take
// a part of its input for the whole.
func (s *session) sendInput(in io.Reader, fail func(error)) {
	for buf := make([]byte, maxData); in != nil; {
		n, err := in.Read(buf)
		if n > 0 && s.sendData(kindStdin, buf[:n]) != nil {
			return
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			fail(fmt.Errorf("read input: %w", err))
			return
		}
	}
	_ = s.sendData(kindStdin, nil) // read reports a broken connection
}

func (s *session) sendSizes(sizes <-chan api.WindowSize) {
	for {
		select {
		case size, ok := <-sizes:
			if !ok || s.sendJSON(kindResize, size) != nil {
				return
			}
		case <-s.life.Done():
			return
		}
	}
}

// copyOutput writes the command's output until its result arrives.
func (s *session) copyOutput(streams api.ExecStreams) (int, error) {
	for message := range s.inbox {
		out := streams.Stdout
		switch message[0] {
		case kindResult:
			return parseResult(message[1:])
		case kindStderr:
			out = streams.Stderr
		}
		if _, err := out.Write(message[1:]); err != nil {
			return 0, fmt.Errorf("write output: %w", err)
		}
		s.ack()
	}
	return 0, context.Cause(s.life)
}

func parseResult(body []byte) (int, error) {
	var r result
	switch err := json.Unmarshal(body, &r); {
	case err != nil:
		return 0, fmt.Errorf("read result of command: %w", err)
	case r.Error != nil:
		return 0, r.Error.Err()
	case r.Code == nil:
		return 0, errors.New("read result of command: it has no exit code")
	}
	return *r.Code, nil
}
