package front

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// maxHello bounds a ClientHello with its record headers. A browser's has about 2 KB.
const maxHello = 16 << 10

// What a client may send in a handshake beyond two hellos. crypto/tls alone would collect 256 KB.
const (
	afterHello       = 2 << 10
	clientChainBytes = 64 << 10 // more, if the port asks for certificates
)

const recordHead = 5

var errHandshakeSize = errors.New("the client sends too much")

const plainToTLS = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"

// withHTTP returns a copy of conf that also offers HTTP/2 and HTTP/1.1.
func withHTTP(conf *tls.Config) *tls.Config {
	if conf == nil {
		return nil
	}
	conf = conf.Clone()
	for _, proto := range []string{"h2", "http/1.1"} {
		if !slices.Contains(conf.NextProtos, proto) {
			conf.NextProtos = append(slices.Clip(conf.NextProtos), proto)
		}
	}
	return conf
}

// helloSize is the measure of the records that hold a ClientHello. Judging them is left to crypto/tls.
func helloSize(p []byte) (size int, known bool) {
	const messageHead, handshakeRecord = 4, 22
	var head [messageHead]byte // may itself be spread over records
	for have := 0; have < messageHead || have < messageHead+int(binary.BigEndian.Uint32(head[:])&0xffffff); {
		record := p[size:]
		switch {
		case len(record) > 0 && record[0] != handshakeRecord:
			return 0, true
		case size+recordHead > maxHello:
			return tooLong, true
		case len(record) < recordHead:
			return 0, false
		}
		n := int(binary.BigEndian.Uint16(record[recordHead-2:]))
		if size += recordHead + n; size > maxHello {
			return tooLong, true
		}
		if size > len(p) {
			return 0, false
		}
		copy(head[min(have, messageHead):], record[recordHead:recordHead+n])
		have += n
	}
	return size, true
}

// handshake returns the connection with TLS. The client's time starts anew, because it may have waited
// for its turn.
func (s *Server) handshake(ctx context.Context, sock *socket, v *visit, hello int) (nc net.Conn, err error) {
	defer func() { // as in net/http, a tls.Config's functions can't end the process
		if p := recover(); p != nil {
			s.log.Error("a handshake has panicked", "remote", sock.RemoteAddr().String(), "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("shake hands: %v", p)
		}
	}()
	_ = sock.SetDeadline(time.Now().Add(s.http.ReadHeaderTimeout)) // fails only on a closed connection
	under := &underTLS{Conn: wire.New(sock), sock: sock, visit: v, hello: hello, most: 2*hello + afterHello}
	if s.tls.ClientAuth != tls.NoClientCert || runtime.GOOS != "linux" { // only Linux has measured the hello
		under.most += clientChainBytes
	}
	tc := tls.Server(under, s.tls)
	if err := tc.HandshakeContext(ctx); err != nil {
		if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && e.Conn != nil && 'A' <= e.RecordHeader[0] && e.RecordHeader[0] <= 'Z' {
			_, _ = io.WriteString(sock, plainToTLS) // a courtesy
		}
		return nil, fmt.Errorf("shake hands: %w", err)
	}
	under.visit = nil
	_ = sock.SetDeadline(time.Time{}) // likewise
	return tc, nil
}

func speaksHTTP1(tc *tls.Conn) bool {
	proto := tc.ConnectionState().NegotiatedProtocol
	return proto == "" || proto == "http/1.1" || proto == "http/1.0"
}

// underTLS carries TLS records. During the handshake it bounds what is read, and tells the lobby when
// the client is waited for.
type underTLS struct {
	*wire.Conn
	sock    *socket
	visit   *visit // nil after the handshake
	stalled bool
	// These count bytes from the start of TLS.
	hello, most, read int
	record            int // where the record begins whose head is read next
	length            int // of that record, as far as it is read
}

// Read implements net.Conn.
func (c *underTLS) Read(p []byte) (int, error) {
	if c.visit == nil {
		return c.Conn.Read(p)
	}
	if c.read >= c.hello && !c.stalled {
		c.stalled = true
		c.visit.stall()
	}
	// crypto/tls keeps a buffer for the whole of a record that is announced.
	if c.read == c.most || c.record > c.most {
		return 0, errHandshakeSize
	}
	n, err := c.Conn.Read(p[:min(len(p), c.most-c.read)])
	c.follow(p[:n])
	return n, err
}

// NetConn is for [wire.Under].
func (c *underTLS) NetConn() net.Conn { return c.Conn }

// follow finds where records end.
func (c *underTLS) follow(p []byte) {
	for _, b := range p {
		switch c.read - c.record {
		case recordHead - 2:
			c.length = int(b) << 8
		case recordHead - 1:
			c.record += recordHead + c.length + int(b)
		}
		c.read++
	}
}

// tlsConn is a connection with HTTP/1 over TLS. It watches the decrypted bytes.
type tlsConn struct {
	*tls.Conn
	*http1
}

// Read implements net.Conn.
func (c *tlsConn) Read(p []byte) (int, error) { return c.read(c.Conn, p) }

// Write implements net.Conn.
func (c *tlsConn) Write(p []byte) (int, error) { return c.write(c.Conn, p) }
