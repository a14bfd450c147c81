package execws

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// startWait bounds the handshake, and the wait for the first message.
	startWait = 30 * time.Second
	// lastWait is how long a client may take for the rest of the output once the server ends the command.
	lastWait = 5 * time.Second
)

// Serve makes a request a WebSocket, and runs the command that the client sends. The context of run
// ends with ctx, and when the client goes. Serve returns an error only if it has not answered.
func Serve(ctx context.Context, w http.ResponseWriter, r *http.Request, ref api.Ref, run api.ExecFunc) error {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return api.Errorf(api.CodeInvalid, "run command: the request is no WebSocket; a proxy in between must pass on the Upgrade header")
	}
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	s := open(ctx, conn)
	defer s.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.wg.Go(func() {
		select {
		case <-s.life.Done():
			cancel(context.Cause(s.life)) //nolint:contextcheck // joins the two on purpose
		case <-ctx.Done():
			defer time.AfterFunc(lastWait, s.hangUp).Stop()
			<-s.life.Done()
		}
	})
	code, err := s.serve(ctx, ref, run)
	last := result{Code: &code}
	if err != nil {
		last = result{Error: &api.Problem{Code: api.CodeOf(err), Detail: err.Error(), Fields: api.FieldsOf(err)}}
	}
	if s.sendJSON(kindResult, last) == nil {
		<-s.life.Done() // the client closes first, so that no reset overtakes the output
	}
	return nil
}

func (s *session) serve(ctx context.Context, ref api.Ref, run api.ExecFunc) (int, error) {
	var first []byte
	select {
	case first = <-s.inbox:
	case <-time.After(startWait):
	}
	req, err := parseStart(first)
	if err != nil {
		return 0, err
	}
	return run(ctx, ref, req, api.ExecStreams{
		Stdin: &reader{session: s}, Stdout: writer{s, kindStdout}, Stderr: writer{s, kindStderr}, Resized: s.resized,
	})
}

func parseStart(message []byte) (req api.ExecRequest, err error) {
	if len(message) == 0 || message[0] != kindStart || json.Unmarshal(message[1:], &req) != nil {
		return req, api.Errorf(api.CodeInvalid, `read command: want a first message of byte %d and {"command": […]}`, kindStart)
	}
	return req, req.Validate()
}

// reader receives the command's input. A broken connection is an error, never io.EOF.
type reader struct {
	*session
	rest  []byte
	ended bool
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		message, ok := <-r.inbox
		if !ok {
			return 0, context.Cause(r.life)
		}
		if message[0] == kindStdin {
			r.rest, r.ended = message[1:], len(message) == 1
			r.ack()
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
