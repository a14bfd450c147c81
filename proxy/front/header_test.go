package front

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

const (
	proxyAt   = "127.0.0.9"
	line4     = "PROXY TCP4 192.0.2.1 192.0.2.2 1000 443\r\n"
	addresses = "\xc0\x00\x02\x01\xc0\x00\x02\x02\x03\xe8\x01\xbb" // those of line4
	request   = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
)

// version2 makes a header from its command and family, and its body.
func version2(kind, body string) string {
	return binaryStart + kind + string([]byte{byte(len(body) >> 8), byte(len(body))}) + body
}

func behindProxy(connections int) *Bound {
	return NewBound(BoundConfig{
		Connections: connections, ProxyProtocol: true, Logger: slog.New(slog.DiscardHandler),
		TrustedProxies: []netip.Prefix{netip.MustParsePrefix(proxyAt + "/32")},
	})
}

func tellRemote(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RemoteAddr) }

// answer sends text and returns the body of a 200, another status, or "closed".
func answer(nc net.Conn, text string) string {
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = io.WriteString(nc, text)
	res, err := http.ReadResponse(bufio.NewReader(nc), nil)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "no answer"
	case err != nil:
		return "closed"
	case res.StatusCode != http.StatusOK:
		return fmt.Sprint(res.StatusCode)
	}
	body, _ := io.ReadAll(res.Body)
	return string(body)
}

// bothWays runs a test without and with TLS. over makes a client's connection speak the server's way.
func bothWays(t *testing.T, test func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn)) {
	t.Run("plain", func(t *testing.T) { test(t, nil, func(nc net.Conn) net.Conn { return nc }) })
	t.Run("TLS", func(t *testing.T) { test(t, serverTLS(t), func(nc net.Conn) net.Conn { return overTLS(nc) }) })
}

func TestProxyHeader(t *testing.T) {
	const own = "the proxy's address"
	v6 := string(netip.MustParseAddr("2001:db8::1").AsSlice())
	cases := map[string]struct{ header, want string }{
		"none":         {"", own},
		"1, IPv4":      {line4, "192.0.2.1:1000"},
		"1, IPv6":      {"PROXY TCP6 2001:db8::1 2001:db8::2 1000 443\r\n", "[2001:db8::1]:1000"},
		"1, unknown":   {"PROXY UNKNOWN\r\n", own},
		"1, malformed": {"PROXY TCP4 nonsense\r\n", "closed"},
		"1, too long":  {"PROXY UNKNOWN " + strings.Repeat("x", maxLine), "closed"},
		"2, IPv4":      {version2("\x21\x11", addresses), "192.0.2.1:1000"},
		"2, IPv6":      {version2("\x21\x21", v6+v6+addresses[8:]), "[2001:db8::1]:1000"},
		"2, largest":   {version2("\x21\x11", addresses+"\x04\x0f\xf1"+strings.Repeat("\x00", 4081)), "192.0.2.1:1000"},
		"2, local":     {version2("\x20\x00", ""), own},
		"2, local too": {version2("\x20\x11", addresses), own},
		"2, unix":      {version2("\x21\x31", strings.Repeat("\x00", 216)), own},
		"2, short":     {version2("\x21\x11", addresses[:4]), "closed"},
		"2, too long":  {binaryStart + "\x21\x11\xff\xff", "closed"},
	}
	bothWays(t, func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn) {
		bound := behindProxy(0)
		s, _ := start(t, listen(t), Config{TLS: conf, Bound: bound, Handler: http.HandlerFunc(tellRemote)})
		for name, c := range cases {
			for _, piece := range []int{1, maxBinary} {
				nc := dialFrom(t, proxyAt, s.address())
				for rest := c.header; rest != ""; rest = rest[min(piece, len(rest)):] {
					_, _ = io.WriteString(nc, rest[:min(piece, len(rest))])
				}
				if got, want := answer(over(nc), request), strings.Replace(c.want, own, nc.LocalAddr().String(), 1); got != want {
					t.Errorf("%s in pieces of %d: got %s, want %s", name, piece, got, want)
				}
			}
		}
		if n := testutil.ToFloat64(bound.refused.WithLabelValues("proxy_header")); n != 8 {
			t.Errorf("%v counted as malformed", n)
		}
	})
}

func TestProxyHeaderIsNotBelieved(t *testing.T) {
	bothWays(t, func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn) {
		off := behindProxy(0)
		off.cfg.ProxyProtocol = false
		for name, c := range map[string]struct {
			bound        *Bound
			from, header string
		}{
			"a stranger's line":   {behindProxy(0), "127.0.0.1", line4},
			"a stranger's binary": {behindProxy(0), "127.0.0.1", version2("\x21\x11", addresses)},
			"switched off":        {off, proxyAt, line4},
			"a second header":     {behindProxy(0), proxyAt, "PROXY TCP4 " + proxyAt + " 192.0.2.2 1 443\r\n" + line4},
		} {
			s, _ := start(t, listen(t), Config{TLS: conf, Bound: c.bound, Handler: http.HandlerFunc(tellRemote)})
			nc := dialFrom(t, c.from, s.address())
			_, _ = io.WriteString(nc, c.header)
			if got := answer(over(nc), request); got != "400" && got != "closed" {
				t.Errorf("%s: got %s", name, got)
			}
		}
	})
}

// TestProxiedClientHasItsShare: the named client is bounded, and the proxy is not.
func TestProxiedClientHasItsShare(t *testing.T) {
	bound := behindProxy(8)
	s, _ := start(t, listen(t), Config{Bound: bound, Handler: http.HandlerFunc(tellRemote)})
	other := strings.Replace(line4, "192.0.2.1", "192.0.2.7", 1)
	for i, c := range [][2]string{{line4, "192.0.2.1:1000"}, {line4, "192.0.2.1:1000"}, {line4, "closed"}, {other, "192.0.2.7:1000"}} {
		if got := answer(dialFrom(t, proxyAt, s.address()), c[0]+request); got != c[1] {
			t.Errorf("connection %d: got %s, want %s", i, got, c[1])
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	bound.mu.Lock()
	defer bound.mu.Unlock()
	if len(bound.guests) != 0 || bound.open.Load() != 0 {
		t.Errorf("left behind: %v, %d open", bound.guests, bound.open.Load())
	}
}

func TestSlowProxyHeader(t *testing.T) {
	for _, limit := range []time.Duration{time.Hour, 10 * time.Millisecond} {
		s, _ := start(t, listen(t), Config{Bound: behindProxy(0), ReadHeaderTimeout: limit, Handler: http.HandlerFunc(tellRemote)})
		slow := dialFrom(t, proxyAt, s.address())
		_, _ = io.WriteString(slow, line4[:20])
		if limit == time.Hour {
			if got := answer(dialFrom(t, proxyAt, s.address()), line4+request); got != "192.0.2.1:1000" {
				t.Errorf("behind a slow sender: %s", got)
			}
			_ = slow.(*net.TCPConn).CloseWrite()
		}
		if got := answer(slow, ""); got != "closed" {
			t.Errorf("half a header, limit %s: %s", limit, got)
		}
	}
}

// TestDrainServesWhatIsAccepted: a connection that has not reached HTTP when the drain begins is served.
func TestDrainServesWhatIsAccepted(t *testing.T) {
	bothWays(t, func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn) {
		s, stopped := start(t, listen(t), Config{TLS: conf, Bound: behindProxy(0), Grace: time.Hour, Handler: http.HandlerFunc(tellRemote)})
		nc, later := dialFrom(t, proxyAt, s.address()), dialFrom(t, proxyAt, s.address())
		answer(over(later), request) // so nc is accepted
		_ = later.Close()
		drained := make(chan error)
		go func() { drained <- s.Drain(t.Context()) }()
		stopped()
		_, _ = io.WriteString(nc, line4)
		if got := answer(over(nc), request); got != "192.0.2.1:1000" {
			t.Errorf("got %s", got)
		}
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

// TestTunnelBehindProxy: an upgraded connection keeps what the kernel's copying and a half-close need.
func TestTunnelBehindProxy(t *testing.T) {
	bothWays(t, func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn) {
		s, _ := start(t, listen(t), Config{TLS: conf, Bound: behindProxy(0), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			nc, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer nc.Close()
			_, from := nc.(io.ReaderFrom)
			if _, to := nc.(io.WriterTo); conf == nil && (!from || !to) {
				t.Errorf("a %T can't be spliced", nc)
			}
			_, _ = io.WriteString(nc, "!")
			_, _ = io.Copy(nc, nc)
			_ = nc.(halfCloser).CloseWrite()
		})})
		raw := dialFrom(t, proxyAt, s.address())
		_, _ = io.WriteString(raw, line4)
		nc := over(raw)
		_, _ = io.WriteString(nc, request)
		_, _ = nc.Read(make([]byte, 1))
		_, _ = io.WriteString(nc, "echo")
		_ = nc.(halfCloser).CloseWrite()
		if got, err := io.ReadAll(nc); string(got) != "echo" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

// FuzzMeasures: a measure decides in time, stays within what has arrived, and keeps its decision.
func FuzzMeasures(f *testing.F) {
	for _, seed := range []string{
		line4 + request, request, version2("\x21\x11", addresses), version2("\x20\x00", ""), binaryStart + "\x21\x11\xff\xff",
		string(clientHello(f)), "\x16\x03\x01\x00\x02\x01\x00\x16\x03\x01\x00\x03\x00\x01x", "\x16\x03\x01\x00\x00",
	} {
		f.Add([]byte(seed), uint(len(seed)/2))
	}
	f.Fuzz(func(t *testing.T, p []byte, cut uint) {
		for _, m := range []measure{headerSize, helloSize} {
			size, known := m(p)
			if known && size > len(p) {
				t.Errorf("%d of %d bytes", size, len(p))
			}
			if early, ok := m(p[:cut%uint(len(p)+1)]); ok && (!known || early != size) {
				t.Errorf("first %d, then %d, %v", early, size, known)
			}
			if _, ok := m(bytes.Repeat(p, maxHello/max(len(p), 1)+1)[:min(len(p), 1)*maxHello]); !ok && len(p) > 0 {
				t.Error("undecided with a full buffer")
			}
		}
		if size, known := headerSize(p); known && size > 0 {
			if _, err := parseHeader(p[:size]); err != nil && !errors.Is(err, errHeader) {
				t.Error(err)
			}
		}
	})
}
