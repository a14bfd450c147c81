package front

import (
	"bufio"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestHTTP2OnlyFromTheStart: a balancer in front may share a connection among its clients.
func TestHTTP2OnlyFromTheStart(t *testing.T) {
	var streams atomic.Int32
	s, _ := start(t, listen(t), Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.ProtoMajor == 2 {
			streams.Add(1)
		}
	})})
	nc := dialFrom(t, "127.0.0.1", s.address())
	in := bufio.NewReader(nc)
	_, _ = io.WriteString(nc, request)
	if _, err := http.ReadResponse(in, nil); err != nil {
		t.Fatal(err)
	}
	const settings, get = "\x00\x00\x00\x04\x00\x00\x00\x00\x00", "\x00\x00\x06\x01\x05\x00\x00\x00\x01\x82\x86\x84\x41\x01a"
	_, _ = io.WriteString(nc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+settings+get)
	if _, _ = io.Copy(io.Discard, in); streams.Load() > 0 {
		t.Error("a request in HTTP/2 was served")
	}
}

// TestHalfClosedClientGetsALongAnswer: the answer's own bytes show that the client is there.
func TestHalfClosedClientGetsALongAnswer(t *testing.T) {
	const size, patience = 64 << 20, 10 * time.Millisecond
	s, _ := start(t, listen(t), Config{patience: patience, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/silent" {
			<-r.Context().Done()
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(size))
		for piece, left := make([]byte, 1<<20), size; left > 0 && r.Context().Err() == nil; left -= len(piece) {
			_, _ = w.Write(piece)
		}
	})})
	nc := dialFrom(t, "127.0.0.1", s.address())
	_, _ = io.WriteString(nc, request)
	res, err := http.ReadResponse(bufio.NewReader(nc), nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = nc.(halfCloser).CloseWrite()

	// The client takes nothing until a later one has been asked whether it is there.
	later := dialFrom(t, "127.0.0.1", s.address())
	_, _ = io.WriteString(later, strings.Replace(request, "/", "/silent", 1))
	_ = later.(halfCloser).CloseWrite()
	if res, err := http.ReadResponse(bufio.NewReader(later), nil); err != nil || res.StatusCode != http.StatusContinue {
		t.Fatalf("got %v, %v", res, err)
	}
	if n, err := io.Copy(io.Discard, res.Body); n != size {
		t.Errorf("got %d bytes: %v", n, err)
	}
}
