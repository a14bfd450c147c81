package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

const getApp = "GET / HTTP/1.1\r\nHost: app.localhost\r\n\r\n"

// TestAbortedDownloadsAreNoFailures: a client that leaves during a splice is not the program's fault.
func TestAbortedDownloadsAreNoFailures(t *testing.T) {
	g := newRig(t)
	ref := g.serve("app:a", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000000000")
		for piece, err := make([]byte, 1<<20), error(nil); err == nil; {
			_, err = w.Write(piece)
		}
	})
	for range 30 {
		nc := g.dial()
		_, _ = io.WriteString(nc, getApp)
		if _, err := io.CopyN(io.Discard, nc, 2<<20); err != nil {
			t.Fatal(err)
		}
		_ = nc.Close()
	}
	eventually(t, "the requests end", func() bool { return g.router.InFlight(ref) == 0 })
	if log := g.log.String(); strings.Contains(log, "request failed") {
		t.Errorf("%.400s", log)
	}
}

// TestSlowAnswerShowsProgress: health checks spare a program whose answer moves, however long that is to be.
func TestSlowAnswerShowsProgress(t *testing.T) {
	g, more := newRig(t), make(chan int)
	defer close(more)
	ref := g.serve("app:a", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10000000")
		for size := range more {
			_, _ = w.Write(make([]byte, size))
			w.(http.Flusher).Flush()
		}
	})
	nc := g.dial()
	_, _ = io.WriteString(nc, getApp)
	for _, size := range []int{50_000, 1000, 50_000, 1000} {
		before, _ := g.router.Progress(ref)
		more <- size
		if _, err := io.CopyN(io.Discard, nc, int64(size)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the piece counts", func() bool { now, _ := g.router.Progress(ref); return now > before })
	}
}
