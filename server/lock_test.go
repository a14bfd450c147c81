package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
)

// TestStartWhileEnding: a server that is started while the one before it still has a request
// under way waits for that, whatever the restart script thinks.
func TestStartWhileEnding(t *testing.T) {
	s, conn := startBusy(t)

	go s.end(context.Canceled)
	until(t, func() bool {
		b, err := os.ReadFile(filepath.Join(s.dir, ".ten", "lock"))
		return err == nil && strings.Contains(string(b), lockEnding)
	})
	next := make(chan *testServer, 1)
	go func() { next <- startServer(t, s.dir) }()
	select {
	case <-next:
		t.Fatal("the second server did not wait for the first")
	case <-s.done:
		t.Fatal("the first server did not wait for its request")
	case <-time.After(3 * lockPause):
	}
	fmt.Fprint(conn, "f")
	if answer, err := io.ReadAll(conn); err != nil || !strings.Contains(string(answer), "200 OK") {
		t.Errorf("the request under way: %q, %v", answer, err)
	}
	if _, body := (<-next).get("one.app.localhost", "/"); body != "app:one\n" {
		t.Errorf("the second server answers %q", body)
	}
}

// startBusy starts a server with a request that has reached its program. The request lacks the last
// byte of its body.
func startBusy(t *testing.T) (*testServer, net.Conn) {
	t.Helper()
	var reached atomic.Bool
	m := fake.NewMachine(func(driver.Spec) fake.Behaviour {
		return fake.Behaviour{Listen: "tcp", Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			reached.Store(true)
			_, _ = io.Copy(io.Discard, r.Body)
		})}
	})
	t.Cleanup(m.Close)
	dir := tempDir(t)
	s := startServer(t, dir, func(o *Options) { o.Drivers = testOptions(m, dir).Drivers })
	conn := s.keep().conn
	const length = 1 << 20 // more than the proxy reads ahead
	fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: one.app.localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", length, make([]byte, length-1))
	until(t, reached.Load)
	return s, conn
}

// until returns once something is so.
func until(t *testing.T, so func() bool) {
	t.Helper()
	looks := time.NewTicker(time.Millisecond)
	defer looks.Stop()
	for end := time.After(time.Minute); !so(); {
		select {
		case <-looks.C:
		case <-end:
			t.Fatal("it does not come to that")
		}
	}
}
