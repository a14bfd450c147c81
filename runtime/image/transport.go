package image

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	dialWait = 15 * time.Second
	// silenceWait is how long a registry may send nothing.
	silenceWait = time.Minute
)

// guardedTransport carries all requests of a pull, also those for tokens and after redirects.
type guardedTransport struct {
	*http.Transport
	plain  bool
	closed func(netip.Addr) bool
}

func allowsPlain(settings *api.ImageRegistry) bool {
	host := (&url.URL{Host: settings.Host}).Hostname()
	addr, _ := netip.ParseAddr(host) // a name is no loopback address
	return settings.PlainHTTP || host == "localhost" || addr.IsLoopback()
}

func newTransport(settings *api.ImageRegistry, closed func(netip.Addr) bool) *guardedTransport {
	t := &guardedTransport{plain: allowsPlain(settings), closed: closed}
	// The check follows the look-up, so a name can't change its mind in between.
	dialer := net.Dialer{Timeout: dialWait, Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return t.check(to.Addr())
	}}
	t.Transport = &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSHandshakeTimeout: dialWait, DisableCompression: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return impatient{conn}, nil
		},
	}
	if settings.CA != "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AppendCertsFromPEM([]byte(settings.CA))
		t.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return t
}

func (t *guardedTransport) check(addr netip.Addr) error {
	if t.closed(addr) {
		return invalid("the registry leads to %s, a cloud's metadata address, which ten never asks", addr)
	}
	return nil
}

// errPlain also meets the library, which would fall back to HTTP for any private address.
var errPlain = errors.New("HTTP without TLS is not allowed for this registry")

// RoundTrip implements http.RoundTripper.
func (t *guardedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Scheme != "https" && !t.plain {
		return nil, errPlain
	}
	if addr, err := netip.ParseAddr(req.URL.Hostname()); err == nil { // a proxy would dial it unchecked
		if err := t.check(addr); err != nil {
			return nil, err
		}
	}
	resp, err := t.Transport.RoundTrip(req)
	if err == nil {
		resp.Body = download{resp.Body}
	}
	return resp, err
}

// impatient is a connection whose reads end after silenceWait.
type impatient struct{ net.Conn }

func (c impatient) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(silenceWait)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// brokenError tells a broken connection from a broken layer.
type brokenError struct{ cause error }

func (e *brokenError) Error() string { return e.cause.Error() }

type download struct{ io.ReadCloser }

func (d download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = &brokenError{err}
	}
	return n, err
}

// withoutLogin removes the password from what a registry has said.
func withoutLogin(text string, settings *api.ImageRegistry) string {
	if settings.Password == "" {
		return text
	}
	basic := base64.StdEncoding.EncodeToString([]byte(settings.Username + ":" + settings.Password))
	return strings.NewReplacer(basic, "(hidden)", settings.Password, "(hidden)", url.QueryEscape(settings.Password), "(hidden)").Replace(text)
}
