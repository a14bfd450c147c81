package execws

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/api"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var cat = api.ExecRequest{Command: []string{"cat"}}

// serving returns the way to a server that calls run for each command.
func serving(t *testing.T, run func(context.Context, api.ExecStreams) (int, error)) Connect {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := Serve(r.Context(), w, r, api.Ref{}, func(ctx context.Context, _ api.Ref, _ api.ExecRequest, s api.ExecStreams) (int, error) {
			return run(ctx, s)
		})
		if err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	return func(ctx context.Context, header http.Header) (*http.Response, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, srv.URL, nil)
		if err != nil {
			return nil, err
		}
		r.Header = header
		return srv.Client().Do(r)
	}
}

func TestSeveralWindowsArriveWhole(t *testing.T) {
	connect := serving(t, func(_ context.Context, s api.ExecStreams) (int, error) {
		_, err := io.Copy(io.MultiWriter(s.Stdout, s.Stderr), s.Stdin)
		return 7, err
	})
	in := make([]byte, 3*window*maxData+1)
	_, _ = rand.Read(in)
	var stdout, stderr bytes.Buffer
	code, err := Run(t.Context(), connect, cat, api.ExecStreams{Stdin: bytes.NewReader(in), Stdout: &stdout, Stderr: &stderr})
	if code != 7 || err != nil || !bytes.Equal(stdout.Bytes(), in) || !bytes.Equal(stderr.Bytes(), in) {
		t.Errorf("got %d, %v, and %d and %d of %d bytes", code, err, stdout.Len(), stderr.Len(), len(in))
	}
}

// leaver is an endless input that ends its client once the window is full.
type leaver struct {
	reads int
	leave func()
}

func (l *leaver) Read(p []byte) (int, error) {
	if l.reads++; l.reads > window {
		l.leave()
	}
	return len(p), nil
}

func TestClientLeavesWithUnreadInput(t *testing.T) {
	ended := make(chan error)
	connect := serving(t, func(ctx context.Context, _ api.ExecStreams) (int, error) {
		<-ctx.Done()
		ended <- context.Cause(ctx)
		return 0, nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := Run(ctx, connect, cat, api.ExecStreams{Stdin: &leaver{leave: cancel}}); !errors.Is(err, context.Canceled) {
		t.Errorf("the client got %v", err)
	}
	if err := <-ended; api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("the command ended for %v", err)
	}
}

func TestBrokenInputHasNoEnd(t *testing.T) {
	read := make(chan error)
	connect := serving(t, func(_ context.Context, s api.ExecStreams) (int, error) {
		_, err := io.ReadAll(s.Stdin)
		read <- err
		return 0, nil
	})
	in := iotest.TimeoutReader(strings.NewReader("DELETE FROM notes"))
	if _, err := Run(t.Context(), connect, cat, api.ExecStreams{Stdin: in}); !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("the client got %v", err)
	}
	if err := <-read; err == nil || errors.Is(err, io.EOF) {
		t.Errorf("the command's input ended with %v", err)
	}
}

func TestBadCommandsAreRefused(t *testing.T) {
	connect := serving(t, func(context.Context, api.ExecStreams) (int, error) { return 0, nil })
	for _, command := range [][]string{nil, {""}, {"echo", "a\x00"}, {"echo", "\xff"}} {
		if _, err := Run(t.Context(), connect, api.ExecRequest{Command: command}, api.ExecStreams{}); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%q: got %v", command, err)
		}
	}
}

// FuzzMessage checks that no message blocks or crashes its reader.
func FuzzMessage(f *testing.F) {
	for _, seed := range []string{"", "\x00in", "\x05", "\x04{\"rows\":1}", "\x06{\"command\":[\"sh\"]}", "\x06{}", `{"exit_code":3}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		s := newSession(nil)
		var err error
		for range window + 2 {
			err = s.receive(message)
		}
		if len(s.inbox) > 0 && err == nil {
			t.Error("a sender may ignore the window")
		}
		if req, err := parseStart(message); err == nil && req.Command[0] == "" {
			t.Error("a command without a program is accepted")
		}
		_, _ = parseResult(message)
	})
}
