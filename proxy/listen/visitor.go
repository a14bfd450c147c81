package listen

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

const (
	// unclearWait is how long the start of an opening may wait for its rest.
	unclearWait = time.Second
	// greetWait bounds each later step before bytes flow.
	greetWait = 10 * time.Second
	// lateWait is how long a silent client may still name an instance, if it gets none without a name.
	lateWait = 3 * time.Second
)

// alpnPostgres is what PostgreSQL's clients name in a handshake.
const alpnPostgres = "postgresql"

// visitor is a connection on its way to an instance.
type visitor struct {
	cfg     *Config
	service string
	conn    net.Conn
	addr    netip.Addr
	place   *stream.Place
	read    []byte // from conn, and not yet passed on
	again   stream.Screen

	asked bool // has sent PostgreSQL's request for TLS, and was told to begin
	hello hello

	unnamed bool // has named no instance and no route
}

// network returns what the visitor is counted by. For IPv6 that is its /64, the smallest network that a
// client is given.
func (v *visitor) network() string {
	if network, err := v.addr.Prefix(64); err == nil && v.addr.Is6() {
		return network.String()
	}
	return v.addr.String()
}

// serve joins the connection to an instance, or closes it.
func (v *visitor) serve(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { stream.Reset(v.conn) })
	defer stop()
	kind, err := v.await(stream.FirstWait)
	if err == nil && len(v.read) == 0 && !v.reachesAny() {
		kind, err = v.await(lateWait)
	}
	if err == nil && kind == stream.GSSRequest { // its encryption would hide the name
		kind, err = v.answer('N')
	}
	if v.asked = kind == stream.SSLRequest; err == nil && v.asked {
		if kind, err = v.answer('S'); err == nil && kind != stream.TLSHello {
			err = errors.New("it has asked for TLS, and begins none")
		}
	}
	if err == nil && kind == stream.TLSHello {
		_ = v.conn.SetDeadline(time.Now().Add(greetWait))
		v.hello, v.read, err = readHello(v.conn, v.read)
	}
	switch {
	case errors.Is(err, io.EOF) && len(v.read) == 0: // a check whether the port is open wakes nobody
		_ = v.conn.Close()
	case err != nil:
		v.cfg.Proxy.RefuseStream(stream.ReasonHandshake, v.conn.RemoteAddr().String(), v.service, err)
		stream.Reset(v.conn)
	default:
		v.carry(ctx, kind == stream.TLSHello, stop)
	}
}

// await reads until the opening is clear. Silence is a plain opening.
func (v *visitor) await(wait time.Duration) (stream.Opening, error) {
	var buf [512]byte
	for {
		if kind := stream.OpeningOf(v.read); kind != stream.Unclear {
			return kind, nil
		}
		if len(v.read) > 0 {
			wait = unclearWait
		}
		_ = v.conn.SetDeadline(time.Now().Add(wait))
		n, err := v.conn.Read(buf[:])
		v.read = append(v.read, buf[:n]...)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, io.EOF) && len(v.read) > 0:
			return stream.Plain, nil
		case err != nil:
			return stream.Plain, err
		}
	}
}

// answer answers a request of PostgreSQL, and awaits the next opening.
func (v *visitor) answer(b byte) (stream.Opening, error) {
	if len(v.read) > len(stream.SSLRequestBytes) {
		return stream.Plain, errors.New("it has not waited for the answer to its request for encryption")
	}
	v.read = nil
	_ = v.conn.SetDeadline(time.Now().Add(greetWait))
	if _, err := v.conn.Write([]byte{b}); err != nil {
		return stream.Plain, err
	}
	return v.await(greetWait)
}

// carry finds the instance and has the proxy join it. It calls joined before bytes flow.
func (v *visitor) carry(ctx context.Context, encrypted bool, joined func() bool) {
	to, reason, err := v.destination(v.hello.name)
	if err != nil {
		v.cfg.Proxy.RefuseStream(reason, v.conn.RemoteAddr().String(), v.service, err)
		v.refuse(ctx, "there is no database of this name for your address")
		return
	}
	to.Host = cmp.Or(v.hello.name, v.conn.LocalAddr().String())
	if to.Speaks = proxy.SpeaksOf(v.read); v.postgres() {
		to.Speaks = proxy.SpeaksPostgres
	}
	client := stream.End{Conn: v.conn, Early: v.read}
	if len(v.read) == 0 {
		client.Screen = v.again
	}
	var certificate *tls.Certificate
	if encrypted {
		certificate = v.cfg.Certificate(v.hello.name)
	}
	reached := false
	err = v.cfg.Proxy.Join(ctx, v.place, v.conn.RemoteAddr(), to, func(program *stream.End) (_ stream.End, err error) {
		reached = true
		if certificate != nil || v.asked {
			client, err = v.secure(ctx, certificate, program)
		}
		if err == nil && !joined() {
			err = context.Cause(ctx)
		}
		return client, err
	})
	switch {
	case err != nil && reached:
		stream.Reset(v.conn)
	case err != nil && v.unnamed && !v.reachesAny():
		v.refuse(ctx, fmt.Sprintf("no instance takes clients that name none: connect with host=ID.%s.%s sslmode=require", v.service, v.cfg.Router.Domain()))
	case err != nil:
		v.refuse(ctx, "the database is not available now")
	}
}

// secure ends the client's TLS here, unless there is no certificate and PostgreSQL has TLS itself. Its
// client was promised TLS, so the cluster's own certificate serves if nobody else has one.
func (v *visitor) secure(ctx context.Context, certificate *tls.Certificate, program *stream.End) (stream.End, error) {
	if certificate == nil {
		answer, err := program.Ask([]byte(stream.SSLRequestBytes), greetWait)
		switch {
		case err != nil:
			return stream.End{}, fmt.Errorf("ask the program for TLS: %w", err)
		case string(answer) == "S":
			return stream.End{Conn: v.conn, Early: v.read}, nil
		case string(answer) != "N":
			return stream.End{}, errors.New("the client speaks PostgreSQL, and the program does not")
		}
	}
	conn, err := v.handshake(ctx, certificate)
	return stream.End{Conn: conn}, err
}

// handshake uses the cluster's own certificate if it is given none.
func (v *visitor) handshake(ctx context.Context, certificate *tls.Certificate) (*tls.Conn, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, GetCertificate: v.cfg.Fallback}
	if certificate != nil {
		cfg.GetCertificate, cfg.Certificates = nil, []tls.Certificate{*certificate}
	}
	if len(v.hello.protocols) == 1 { // among several only the program could choose
		cfg.NextProtos = v.hello.protocols
	}
	_ = v.conn.SetDeadline(time.Now().Add(greetWait))
	conn := tls.Server(&rewound{Conn: v.conn, early: v.read}, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("end TLS: %w", err)
	}
	return conn, nil
}

// refuse closes the connection. A client of PostgreSQL is told why.
func (v *visitor) refuse(ctx context.Context, why string) {
	if !v.postgres() && proxy.SpeaksOf(v.read) == proxy.SpeaksPostgres { // without TLS
		_ = v.conn.SetDeadline(time.Now().Add(greetWait))
		_, _ = v.conn.Write(postgresError("ten: " + why))
		_ = v.conn.Close()
		return
	}
	if !v.postgres() {
		stream.Reset(v.conn)
		return
	}
	defer v.conn.Close() //nolint:errcheck // the client may have gone
	conn, err := v.handshake(ctx, v.cfg.Certificate(v.hello.name))
	if err != nil {
		return
	}
	_, _ = conn.Read(make([]byte, 1024)) // its first message: unread bytes would turn the close into a reset
	_, _ = conn.Write(postgresError("ten: " + why))
	_ = conn.CloseWrite()
}

// postgres reports whether the visitor is a client of PostgreSQL that has begun TLS.
func (v *visitor) postgres() bool { return v.asked || slices.Contains(v.hello.protocols, alpnPostgres) }

// reachesAny reports whether the visitor gets an instance without a name.
func (v *visitor) reachesAny() bool {
	s, ok := v.cfg.Router.Service(v.service)
	return ok && s.Weighs(v.admitted)
}
