package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/consensus/secret"
)

// What a connection can carry, by its name in the handshake.
const (
	protoRaft  = "ten-raft/1"
	protoJoin  = "ten-join/1"
	protoHTTP2 = "h2"
	protoHTTP1 = "http/1.1"
)

// hintSize is how many digits of a CA's fingerprint a client puts into the server name.
const hintSize = 16

// serverName returns the name that a client asks for: the node's name, after a label that lists
// the CAs that the client trusts. While a secret is being replaced a server has two certificates
// and needs to know which one this client can verify. TLS has an extension for that, which Go's
// client does not send. Go's server does tell clients what it trusts.
func serverName(name string, fingerprints ...string) string {
	hints := make([]string, len(fingerprints))
	for i, f := range fingerprints {
		hints[i] = f[:hintSize]
	}
	return strings.Join(hints, "-") + "." + name
}

// hinted returns a function that reports whether a CA is among those in a server name.
func hinted(serverName string) func(*secret.CA) bool {
	label, _, _ := strings.Cut(serverName, ".")
	hints := strings.Split(label, "-")
	return func(ca *secret.CA) bool { return slices.Contains(hints, ca.Fingerprint()[:hintSize]) }
}

// configFor returns the TLS configuration for an accepted connection, by the protocol that the
// client offers.
func (t *Transport) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	i := slices.IndexFunc(hello.SupportedProtos, func(p string) bool {
		return p == protoRaft || p == protoHTTP2 || p == protoHTTP1 || p == protoJoin && t.cfg.JoinHandler != nil
	})
	if i < 0 {
		return nil, fmt.Errorf("peer port: the client offers none of the known protocols, but %q", hello.SupportedProtos)
	}
	cert, err := t.certificates.For(hinted(hello.ServerName))
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{*cert},
		NextProtos:             hello.SupportedProtos[i : i+1],
		Time:                   t.cfg.Now,
		SessionTicketsDisabled: true, // a resumed session would outlive the trust in its CA
	}
	if cfg.NextProtos[0] != protoJoin {
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		cfg.ClientCAs = t.cfg.Keyring.Pool()
	}
	return cfg, nil
}

// clientConfig returns the TLS configuration for connecting to a node, or to any with "".
func (t *Transport) clientConfig(node, proto string) *tls.Config {
	cas := t.cfg.Keyring.CAs()
	fingerprints := make([]string, len(cas))
	for i, ca := range cas {
		fingerprints[i] = ca.Fingerprint()
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         serverName(secret.DNSName(cmp.Or(node, "any")), fingerprints...),
		RootCAs:            t.cfg.Keyring.Pool(),
		InsecureSkipVerify: node == "", //nolint:gosec // provePeer verifies it: TLS can't without a name
		NextProtos:         []string{proto},
		Time:               t.cfg.Now,
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return t.certificates.For(func(ca *secret.CA) bool {
				return slices.ContainsFunc(request.AcceptableCAs, func(subject []byte) bool {
					return bytes.Equal(subject, ca.Certificate().RawSubject)
				})
			})
		},
	}
}

// provePeer makes the handshake with a server and returns an error unless that is the node, or any
// node of the cluster with "".
func (t *Transport) provePeer(ctx context.Context, tc *tls.Conn, c *conn, node string) error {
	err := tc.HandshakeContext(ctx)
	if err != nil {
		return err
	}
	state := tc.ConnectionState()
	if node == "" {
		if state.VerifiedChains, err = t.verify(state.PeerCertificates); err != nil {
			return err
		}
	}
	if err := t.conns.prove(c, state); err != nil {
		return err
	}
	if node != "" && c.peer != node {
		return fmt.Errorf("%w: it is %s", ErrIdentity, c.peer)
	}
	return awaitVerdict(ctx, tc)
}

// In TLS 1.3 the client's handshake is over before the server has checked its certificate. The
// client would learn of a refusal while reading. If it was just writing it would see a reset, which
// looks like a process that has died. So the server's first byte is a verdict, and when dial returns
// it is known whether the node was reached.
const (
	verdictWelcome byte = '+'
	verdictRefused byte = '-'
)

func sendVerdict(ctx context.Context, tc *tls.Conn, verdict byte) error {
	deadline, _ := ctx.Deadline()
	_ = tc.SetWriteDeadline(deadline) // fails on a closed connection, as the write does
	if _, err := tc.Write([]byte{verdict}); err != nil {
		return fmt.Errorf("answer peer: %w", err)
	}
	return tc.SetWriteDeadline(time.Time{})
}

func awaitVerdict(ctx context.Context, tc *tls.Conn) error {
	stop := context.AfterFunc(ctx, func() { _ = tc.SetReadDeadline(time.Unix(1, 0)) })
	var verdict [1]byte
	_, err := tc.Read(verdict[:])
	switch {
	case !stop():
		return ctx.Err() // also if the verdict came at the same moment: the read deadline is set
	case err != nil:
		return err
	case verdict[0] != verdictWelcome:
		return ErrNotAllowed
	}
	return nil
}

// peerOf returns the node at the other end of a connection that was dialled or accepted.
func peerOf(c net.Conn) (string, error) {
	if tc, ok := c.(interface{ NetConn() net.Conn }); ok {
		if c, ok := tc.NetConn().(*conn); ok && c.peer != "" {
			return c.peer, nil
		}
	}
	return "", errors.New("no peer connection")
}
