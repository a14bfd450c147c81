package front

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

type halfCloser interface{ CloseWrite() error }

func serverTLS(t testing.TB) *tls.Config {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(nil, &x509.Certificate{SerialNumber: big.NewInt(1)}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

func overTLS(nc net.Conn, protos ...string) *tls.Conn {
	return tls.Client(nc, &tls.Config{InsecureSkipVerify: true, NextProtos: protos})
}

func clientHello(t testing.TB, protos ...string) []byte {
	t.Helper()
	client, server := net.Pipe()
	defer server.Close()
	go func() { _ = overTLS(client, protos...).Handshake() }()
	hello := make([]byte, maxHello)
	n, err := server.Read(hello)
	if err != nil {
		t.Fatal(err)
	}
	return hello[:n]
}

// rewritten is a connection whose writes pass through a function.
type rewritten struct {
	net.Conn
	write func([]byte)
}

func (c rewritten) Write(p []byte) (int, error) {
	c.write(p)
	return len(p), nil
}

func TestHandshakes(t *testing.T) {
	conf := serverTLS(t)
	conf.CurvePreferences = []tls.CurveID{tls.CurveP256} // for which a client of TLS 1.3 needs a second hello
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == "panic" {
			panic("in a tls.Config")
		}
		return nil, nil
	}
	s, _ := start(t, listen(t), Config{TLS: conf, ReadHeaderTimeout: time.Hour, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, tls.VersionName(r.TLS.Version), " ", r.TLS.ServerName)
	})})
	dial := func() net.Conn { return dialFrom(t, "127.0.0.1", s.address()) }
	client := func(nc net.Conn, name string, version uint16) net.Conn {
		return tls.Client(nc, &tls.Config{InsecureSkipVerify: true, ServerName: name, MaxVersion: version})
	}
	raw, first := dial(), true
	cut := rewritten{raw, func(p []byte) { // the hello comes in records of three bytes
		if !first {
			_, _ = raw.Write(p)
			return
		}
		first = false
		for piece := range slices.Chunk(p[5:], 3) {
			_, _ = raw.Write(append([]byte{22, 3, 1, 0, byte(len(piece))}, piece...))
		}
	}}
	for name, c := range map[string]struct {
		nc         net.Conn
		text, want string
	}{
		"1.2":         {client(dial(), "a", tls.VersionTLS12), request, "TLS 1.2 a"},
		"1.3":         {client(dial(), "a", 0), request, "TLS 1.3 a"},
		"cut hello":   {client(cut, "a", 0), request, "TLS 1.3 a"},
		"panic":       {client(dial(), "panic", 0), request, "closed"},
		"plain HTTP":  {dial(), request, "400"},
		"large hello": {dial(), "\x16\x03\x01\x40\x00", "closed"},
	} {
		if got := answer(c.nc, c.text); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
	nc := dial()
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = nc.Write(slices.Concat(clientHello(t), []byte("\x16\x03\x03\x40\x00"), make([]byte, 10)))
	if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a client that sends too much is waited for")
	}
}

func TestSawContentLength(t *testing.T) {
	bothWays(t, func(t *testing.T, conf *tls.Config, over func(net.Conn) net.Conn) {
		s, _ := start(t, listen(t), Config{TLS: conf, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprint(w, SawContentLength(r.Context()))
		})})
		nc := over(dialFrom(t, "127.0.0.1", s.address()))
		for _, field := range []string{"", "Content-Length: 5\r\n"} {
			got := answer(nc, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"+field+"\r\n0\r\n\r\n")
			if got != fmt.Sprint(field != "") {
				t.Errorf("with %q: %s", field, got)
			}
		}
	})
}

// TestHalfClosedOverTLS: a client that has ended its side gets a 100 Continue and its answer. A client
// that has gone cancels its request.
func TestHalfClosedOverTLS(t *testing.T) {
	release, ended := make(chan struct{}), make(chan error)
	s, _ := start(t, listen(t), Config{TLS: serverTLS(t), Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/first" {
			return
		}
		select {
		case <-release:
		case <-r.Context().Done():
		}
		ended <- r.Context().Err()
	}), patience: time.Millisecond})
	for how, version := range map[string]uint16{"close_notify": 0, "close_notify of 1.2": tls.VersionTLS12, "FIN": 0, "gone": 0} {
		raw := dialFrom(t, "127.0.0.1", s.address())
		var held bytes.Buffer
		var out io.Writer = raw
		// Only in TLS 1.2 does a read report close_notify together with the bytes before it.
		nc := tls.Client(rewritten{raw, func(p []byte) { _, _ = out.Write(p) }}, &tls.Config{InsecureSkipVerify: true, MaxVersion: version})
		answer(nc, strings.Replace(request, "/", "/first", 1))
		if strings.HasPrefix(how, "close_notify") { // in one segment with the request
			out = &held
		}
		_, _ = io.WriteString(nc, request)
		switch how {
		case "close_notify", "close_notify of 1.2":
			_ = nc.CloseWrite()
			_ = raw.SetWriteDeadline(time.Time{})
			_, _ = held.WriteTo(raw)
		case "FIN":
			_ = raw.(halfCloser).CloseWrite()
		case "gone":
			_ = nc.Close()
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("gone: %v", err)
			}
			continue
		}
		br := bufio.NewReader(nc)
		if how == "FIN" || s.noLane { // a lane does not read meanwhile, and a client that has gone sends a FIN too
			if res, err := http.ReadResponse(br, nil); err != nil || res.StatusCode != http.StatusContinue {
				t.Fatalf("%s: %v, %v", how, res, err)
			}
		}
		release <- struct{}{}
		if err := <-ended; err != nil {
			t.Errorf("%s: %v", how, err)
		}
		if res, err := http.ReadResponse(br, nil); err != nil || res.StatusCode != http.StatusOK {
			t.Errorf("%s: %v, %v", how, res, err)
		}
	}
}

func TestHTTP2OverTLSBehindProxy(t *testing.T) {
	bound := behindProxy(0)
	s, _ := start(t, listen(t), Config{TLS: serverTLS(t), Bound: bound, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, r.Proto, " ", r.RemoteAddr, " ", bound.open.Load())
	})})
	nc := dialFrom(t, proxyAt, s.address())
	_, _ = io.WriteString(nc, line4)
	tr := &http.Transport{ForceAttemptHTTP2: true, DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return overTLS(nc, "h2"), nil }}
	res, err := (&http.Client{Transport: tr}).Get("https://x/")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, _ := io.ReadAll(res.Body); string(got) != "HTTP/2.0 192.0.2.1:1000 2" {
		t.Errorf("got %s", got)
	}
}
