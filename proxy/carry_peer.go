package proxy

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// A TCP connection goes to another node as a request that switches protocols. The owner answers 101 once
// it is connected to the program. Then both leave TLS, and the first node sends one byte to say so. The
// rest is [stream.Records].
const (
	// streamPrefix comes before the name in [HeaderInstance]. An older node refuses such a name, and so
	// does not pass the request to the program.
	streamPrefix   = "tcp "
	streamProtocol = "tenement-stream/1"
	headerPort     = "Tenement-Port"
	headerSpeaks   = "Tenement-Speaks"
	headerNode     = "Tenement-Node" // that asks
	headerSecret   = "Tenement-Stream-Secret"
	headerReason   = "Tenement-Reason" // of a refusal, quoted
)

// errPeerFailed means that the other node has the instance, but could not connect to it.
var errPeerFailed = errors.New("the instance's server can't connect to it")

// dialPeer connects to an instance on another node.
func (c *call) dialPeer(ctx context.Context, target *route.Target, backend *route.Backend, to *Destination) (stream.End, error) {
	conn, err := c.p.poolConfig(backend.Endpoint).Dial(ctx, false)
	if err != nil {
		return stream.End{}, fmt.Errorf("%w: %w", upstream.ErrNotSent, err)
	}
	_ = conn.SetDeadline(c.holdLimit().Add(target.MigrationTime() + streamDial))
	records := &stream.Records{Secret: stream.NewSecret(), Dialled: true}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	err = askForStream(conn, target.Ref(), to, c.p.router.Self(), records.Secret)
	if stop(); err != nil {
		_ = conn.Close() // nothing is left to send
		return stream.End{}, err
	}
	if conn, err = stream.Unwrap(conn); err != nil {
		return stream.End{}, err
	}
	if _, err := conn.Write([]byte{0}); err != nil {
		stream.Reset(conn)
		return stream.End{}, fmt.Errorf("%w: %w", upstream.ErrNotSent, err)
	}
	return stream.End{Conn: conn, Records: records}, nil
}

// askForStream returns nil if the other node has switched protocols.
func askForStream(conn net.Conn, ref api.Ref, to *Destination, self string, secret []byte) error {
	head := []byte("GET / HTTP/1.1\r\nHost: peer\r\nConnection: Upgrade\r\n")
	for _, field := range [][2]string{
		{"Upgrade", streamProtocol},
		{HeaderInstance, streamPrefix + ref.String()},
		{headerPort, strconv.Itoa(to.Port)},
		{headerSpeaks, string(to.Speaks)},
		{headerNode, self},
		{headerSecret, hex.EncodeToString(secret)},
	} {
		head = appendField(head, field[0], field[1])
	}
	if _, err := conn.Write(append(head, "\r\n"...)); err != nil {
		return fmt.Errorf("%w: %w", upstream.ErrNotSent, err)
	}
	resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 512), nil) // its body ends with the connection
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", upstream.ErrNotSent, err)
	case resp.StatusCode == http.StatusSwitchingProtocols:
		return nil
	case resp.StatusCode == errSpeaks.status:
		return errSpeaks
	case resp.Header.Get(headerMoved) != "":
		return errMoved
	case resp.Header.Get(headerReason) != "":
		return fmt.Errorf("%w: %s", errPeerFailed, resp.Header.Get(headerReason))
	default:
		return fmt.Errorf("%w: it answers %d, as a version does that carries no TCP connections: run 'ten upgrade' there", errPeerFailed, resp.StatusCode)
	}
}

// serveStream answers [askForStream]. It returns false for any other request.
func (p *Proxy) serveStream(w http.ResponseWriter, r *http.Request) bool {
	name, asked := strings.CutPrefix(r.Header.Get(HeaderInstance), streamPrefix)
	ref, errRef := api.ParseRef(name)
	port, errPort := strconv.ParseUint(r.Header.Get(headerPort), 10, 16)
	secret, errSecret := hex.DecodeString(r.Header.Get(headerSecret))
	from := stream.Client{Node: r.Header.Get(headerNode)}
	if !asked || errors.Join(errRef, errPort, errSecret) != nil || len(secret) != stream.SecretSize || from.Node == "" || r.Header.Get("Upgrade") != streamProtocol {
		return false
	}
	place, err := p.streams.Admit(nil, from)
	if err == nil {
		defer place.Leave()
		if p.noPeerWakes.Load() { // checked with a place, for which a hand-over waits
			err = errMovedOn
		}
	}
	if err == nil {
		to := Destination{Service: ref.Service, ID: ref.ID, Port: int(port), Speaks: Speaks(r.Header.Get(headerSpeaks))}
		err = p.reach(r.Context(), to, true, func(_ *route.Target, _ *route.Backend, program stream.End) {
			conn, err := switchToStream(w)
			if err != nil {
				stream.Reset(program.Conn) // the other node tries again
				return
			}
			place.Join(stream.Info{Instance: ref, Began: p.now()}, stream.End{Conn: conn, Records: &stream.Records{Secret: secret}}, program)
		})
	}
	switch {
	case err == nil:
	case errors.Is(err, errMovedOn), p.noPeerWakes.Load():
		NotHere(w)
	case errors.Is(err, errSpeaks):
		w.WriteHeader(errSpeaks.status)
	default:
		w.Header().Set(headerReason, strconv.QuoteToASCII(err.Error()))
		w.WriteHeader(http.StatusBadGateway)
	}
	return true
}

// switchToStream answers 101, and returns the socket once the other node has left TLS too.
func switchToStream(w http.ResponseWriter) (net.Conn, error) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(streamDial))
	if _, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+streamProtocol+"\r\n\r\n"); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if conn, err = stream.Unwrap(conn); err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(streamDial))
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
