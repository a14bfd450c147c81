package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/proxy/front"
)

// TestEarlyHintsWithABody: they come through before, between and after the client is told to go
// on, and the client is told that once.
func TestEarlyHintsWithABody(t *testing.T) {
	g := newRig(t)
	g.open("app:a", g.script(func(_ int, nc net.Conn, br *bufio.Reader) {
		head, _ := readHead(br)
		_, _ = io.WriteString(nc, "HTTP/1.1 103 Early Hints\r\nLink: </1>\r\n\r\n")
		if strings.Contains(head, "100-continue") {
			_, _ = io.WriteString(nc, "HTTP/1.1 100 Continue\r\n\r\n")
		}
		body := make([]byte, 2)
		_, _ = io.ReadFull(br, body)
		_, _ = fmt.Fprintf(nc, "HTTP/1.1 103 Early Hints\r\nLink: </2>\r\n\r\nHTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n%s", body)
	}))
	for _, tc := range []struct {
		expect string
		want   []int
	}{{"", []int{103, 103, 200}}, {"Expect: 100-continue\r\n", []int{103, 100, 103, 200}}} {
		nc := g.dial()
		br := bufio.NewReader(nc)
		_, _ = io.WriteString(nc, "POST / HTTP/1.1\r\nHost: a.app.localhost\r\nContent-Length: 2\r\n"+tc.expect+"\r\n")
		if tc.expect == "" {
			_, _ = io.WriteString(nc, "in")
		}
		for _, want := range tc.want {
			res, err := http.ReadResponse(br, nil)
			if err != nil || res.StatusCode != want || (want == http.StatusEarlyHints) != (res.Header.Get("Link") != "") {
				t.Fatalf("%q: got %+v, %v; want a %d", tc.expect, res, err, want)
			}
			if want == http.StatusContinue {
				_, _ = io.WriteString(nc, "in")
			}
		}
	}
}

// TestRefusedBodyThatNeverComes: who is refused gets the answer without having sent what he has
// announced, and holds nothing after that.
func TestRefusedBodyThatNeverComes(t *testing.T) {
	g := newRig(t)
	g.declare("app:broken", 100)
	for host, want := range map[string]int{"nobody.localhost": http.StatusNotFound, "broken.app.localhost": http.StatusBadGateway} {
		nc := g.dial()
		_, _ = fmt.Fprintf(nc, "POST / HTTP/1.1\r\nHost: %s\r\nContent-Length: 1000\r\n\r\n", host)
		br := bufio.NewReader(nc)
		res, err := http.ReadResponse(br, nil)
		if err != nil || res.StatusCode != want || !res.Close {
			t.Fatalf("%s: %+v, %v", host, res, err)
		}
		if _, err := io.Copy(io.Discard, br); err != nil {
			t.Errorf("%s: the connection stays: %v", host, err)
		}
	}
}

// TestClientThatSaysNoMore: closing the sending side after a request is no reason not to answer.
func TestClientThatSaysNoMore(t *testing.T) {
	g := newRig(t)
	release := make(chan struct{})
	g.serve("app:a", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/later" {
			<-release
		}
		_, _ = io.WriteString(w, "answer")
	})
	for path, before := range map[string]int{"/": 0, "/later": http.StatusContinue} {
		nc := g.dial()
		_, _ = fmt.Fprintf(nc, "GET %s HTTP/1.1\r\nHost: a.app.localhost\r\n\r\n", path)
		_ = nc.(*net.TCPConn).CloseWrite()
		br := bufio.NewReader(nc)
		res, err := http.ReadResponse(br, nil)
		if err == nil && res.StatusCode == before { // was asked whether it is there
			close(release)
			res, err = http.ReadResponse(br, nil)
		}
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %+v, %v", path, res, err)
		}
		if b, err := io.ReadAll(br); err != nil || string(b) != "answer" {
			t.Errorf("%s: %q, %v", path, b, err)
		}
	}
	if n := g.metric("tenement_proxy_requests_total", "code=aborted", "service=app"); n != 0 {
		t.Errorf("%v taken for gone", n)
	}
}

func TestClientThatDoesNotReadIsCutOff(t *testing.T) {
	g := newRig(t)
	g.addr = g.listen(g.proxy, func(c *front.Config) { c.StallTimeout = 300 * time.Millisecond })
	entered := make(chan struct{})
	ref := g.serve("app:a", func(w http.ResponseWriter, _ *http.Request) {
		close(entered)
		for {
			if _, err := w.Write(make([]byte, 64<<10)); err != nil {
				return
			}
		}
	})
	nc := g.dial()
	_ = nc.(*net.TCPConn).SetReadBuffer(4 << 10)
	_, _ = io.WriteString(nc, get+"\r\n")
	<-entered
	eventually(t, "request cut off", func() bool { return g.router.InFlight(ref) == 0 })
}
