package listen

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// maxHello bounds a ClientHello with the heads of its records. Those of today have 2 KB.
const maxHello = 32 << 10

// hello is what a ClientHello asks for.
type hello struct {
	name      string
	protocols []string
}

var errEnough = errors.New("the hello is read")

// readHello reads a ClientHello that begins with early. It returns all bytes so far, and answers nothing.
func readHello(conn net.Conn, early []byte) (h hello, read []byte, err error) {
	var later bytes.Buffer
	in := io.MultiReader(bytes.NewReader(early), io.TeeReader(io.LimitReader(conn, maxHello), &later))
	err = tls.Server(mute{conn, in}, &tls.Config{ //nolint:gosec // no handshake is made
		GetConfigForClient: func(info *tls.ClientHelloInfo) (*tls.Config, error) {
			h = hello{name: info.ServerName, protocols: info.SupportedProtos}
			return nil, errEnough
		},
	}).Handshake()
	if errors.Is(err, errEnough) {
		err = nil
	}
	return h, append(early, later.Bytes()...), err
}

// mute is a connection that sends nothing.
type mute struct {
	net.Conn
	in io.Reader
}

// Read implements net.Conn.
func (m mute) Read(p []byte) (int, error) { return m.in.Read(p) }

// Write implements net.Conn.
func (mute) Write(p []byte) (int, error) { return len(p), nil }

// rewound is a connection whose first bytes are read again.
type rewound struct {
	net.Conn
	early []byte
}

// Read implements net.Conn.
func (r *rewound) Read(p []byte) (int, error) {
	if len(r.early) == 0 {
		r.early = nil
		return r.Conn.Read(p)
	}
	n := copy(p, r.early)
	r.early = r.early[n:]
	return n, nil
}

// NetConn returns the socket.
func (r *rewound) NetConn() net.Conn { return r.Conn }

// postgresError returns a fatal ErrorResponse. Its code, cannot_connect_now, is the only one after which
// libpq does not try again without TLS, and so without a name.
func postgresError(text string) []byte {
	fields := "SFATAL\x00VFATAL\x00C57P03\x00M" + text + "\x00\x00"
	return append(binary.BigEndian.AppendUint32([]byte{'E'}, uint32(4+len(fields))), fields...)
}
