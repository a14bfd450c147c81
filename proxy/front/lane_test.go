package front

import (
	"bufio"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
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
