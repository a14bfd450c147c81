package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/execws"
)

// socket makes a handler of a method that takes over the connection as a WebSocket. The endpoint counts
// as a mutation, although its method is GET.
func socket(h func(*Server, *call) error) handler {
	out := raw(mediaBinary, h)
	out.status = http.StatusSwitchingProtocols
	return out
}

func (h *handler) upgrades() bool { return h.status == http.StatusSwitchingProtocols }

// execCommand runs a command in an instance's surroundings. The audit log gets a line at its start and
// one at its end. They leave out the arguments, which may hold secrets.
func (s *Server) execCommand(c *call) error {
	if s.cfg.Exec == nil {
		return api.Errorf(api.CodeNotAllowed, "this server runs no commands")
	}
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return err
	}
	release, err := s.streams.take(c.ctx, c.principal, 0)
	if err != nil {
		return err
	}
	defer release()
	ctx, stop := s.whileAllowed(c)
	defer stop()
	var outcome error = api.Errorf(api.CodeInvalid, "the client sent no command")
	err = execws.Serve(ctx, c.w, c.r, c.ref, func(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (code int, _ error) {
		c.details = []any{"program", clipTo(req.Command[0], maxObject), "terminal", req.Terminal != nil}
		s.logAudit(c, "execCommand", resultStarted) //nolint:contextcheck // the call carries it
		if code, outcome = s.cfg.Exec(ctx, ref, req, streams); outcome == nil {
			c.details = append(c.details, "exit_code", code)
		}
		return code, outcome
	})
	return cmp.Or(err, outcome)
}

// whileAllowed returns a context that ends when the caller's token is revoked or the server closes.
func (s *Server) whileAllowed(c *call) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(c.ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			select {
			case <-time.After(revokeEvery):
				if err := s.stillValid(c); err != nil {
					cancel(err)
				}
			case <-s.closing.Done():
				cancel(api.Errorf(api.CodeUnavailable, "the server stops or is being upgraded"))
			case <-ctx.Done():
			}
		}
	}()
	return ctx, func() { cancel(nil); <-done }
}
