package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

const (
	tlsHost        = "x.app.localhost"
	loadHandshakes = 1280
	tlsRounds      = 5
	tlsBar         = 2.0 // times nginx
)

// benchTLS compares the CPU time that ten and nginx spend on a small GET over 64 keep-alive TLS
// connections.
func benchTLS(ctx context.Context, b *bench) error {
	return b.raceTLS(ctx, work{what: "request", rounds: tlsRounds, count: loadRequests / 2, run: func(r *rival, n int) error {
		return load(r, loadConns, n)
	}})
}

// benchHandshake compares the CPU time for a new connection: a full handshake and one small GET.
func benchHandshake(ctx context.Context, b *bench) error {
	return b.raceTLS(ctx, work{what: "connection", rounds: tlsRounds, count: loadHandshakes, run: func(r *rival, n int) error {
		return together(loadConns, func() error {
			for range n / loadConns {
				if err := loadConn(r, 1); err != nil {
					return err
				}
			}
			return nil
		})
	}})
}

func (b *bench) raceTLS(ctx context.Context, w work) error {
	n, addr, err := b.startTLSNode(ctx)
	if err != nil {
		return err
	}
	defer n.stop()
	// Both get X25519, because older OpenSSL lacks the post-quantum exchange that ten prefers.
	conf := visitorTLS()
	conf.CurvePreferences = []tls.CurveID{tls.X25519}
	ten := &rival{name: "ten", addr: addr, host: tlsHost, pids: []int{n.cmd.Process.Pid}, tls: conf}
	state, err := describeTLS(ten)
	if err != nil {
		return err
	}
	backend, _, err := startBare("/", []string{b.app}, b.dir)
	if err != nil {
		return err
	}
	defer backend.stop()
	nginx, err := b.nginxTLS(backend.addr, state)
	if errors.Is(err, exec.ErrNotFound) {
		fmt.Printf("skipped: %v\n", err)
		_, err := b.raceAt(ctx, []*rival{ten}, w)
		return err
	}
	if err != nil {
		return err
	}
	defer nginx.stop()
	nginx.host, nginx.tls = tlsHost, conf
	if _, err := describeTLS(nginx); err != nil {
		return err
	}
	medians, err := b.raceAt(ctx, []*rival{ten, nginx}, w)
	if err != nil {
		return err
	}
	ratio := medians["ten"] / medians["nginx"]
	fmt.Printf("ten uses %.2f × as much as nginx; bar %.0f ×: %s\n", ratio, tlsBar, met(ratio <= tlsBar))
	return nil
}

// startTLSNode starts a server whose program is awake, and returns the address of its TLS port.
func (b *bench) startTLSNode(ctx context.Context) (n *node, addr string, err error) {
	port, err := freePort()
	if err != nil {
		return nil, "", err
	}
	if n, err = b.startNode(ctx, service("app", []string{b.app}, "process"), "TENEMENT_TLS_PORT="+strconv.Itoa(port)); err != nil {
		return nil, "", err
	}
	if _, err := firstByte(n.addr(), tlsHost, "/"); err != nil {
		n.stop()
		return nil, "", err
	}
	return n, net.JoinHostPort(n.host, strconv.Itoa(port)), nil
}

// visitorTLS configures a client that takes session tickets, as a browser does, and never resumes.
func visitorTLS() *tls.Config {
	return &tls.Config{
		ServerName: tlsHost, NextProtos: []string{"http/1.1"}, ClientSessionCache: forgetful{},
		InsecureSkipVerify: true, //nolint:gosec // the benchmark's own servers, on loopback
	}
}

type forgetful struct{}

// Get implements tls.ClientSessionCache.
func (forgetful) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

// Put implements tls.ClientSessionCache.
func (forgetful) Put(string, *tls.ClientSessionState) {}

// describeTLS prints what a rival negotiates, so that a reader sees that the race is fair.
func describeTLS(r *rival) (tls.ConnectionState, error) {
	conn, err := tls.Dial("tcp", r.addr, r.tls)
	if err != nil {
		return tls.ConnectionState{}, fmt.Errorf("connect to %s: %w", r.name, err)
	}
	defer conn.Close() //nolint:errcheck // nothing was sent
	s := conn.ConnectionState()
	fmt.Printf("%-8s %s, %s, %s, a chain of %d with an %s key\n", r.name, tls.VersionName(s.Version),
		tls.CipherSuiteName(s.CipherSuite), s.CurveID, len(s.PeerCertificates), s.PeerCertificates[0].PublicKeyAlgorithm)
	return s, nil
}

// nginxTLS starts nginx with the cipher and the certificates that ten has shown.
func (b *bench) nginxTLS(backend string, ten tls.ConnectionState) (*rival, error) {
	text, err := copyChain(ten.PeerCertificates)
	if err != nil {
		return nil, fmt.Errorf("copy ten's certificate: %w", err)
	}
	file := filepath.Join(b.dir, "nginx.pem")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, fmt.Errorf("copy ten's certificate: %w", err)
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	r, err := b.startNginx(backend, fmt.Sprintf(
		"listen 127.0.0.1:%d ssl; ssl_certificate %[2]s; ssl_certificate_key %[2]s; ssl_protocols TLSv1.3; ssl_conf_command Ciphersuites %s;",
		port, file, tls.CipherSuiteName(ten.CipherSuite)))
	if err != nil {
		return nil, err
	}
	r.addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	return r, nil
}

// copyChain returns a chain and its key as PEM. The key of ten's certificate never leaves ten, so the
// copy has a new key of the same kind. That key also signs the copy, which no client here verifies.
func copyChain(chain []*x509.Certificate) ([]byte, error) {
	var key crypto.Signer
	var err error
	switch public := chain[0].PublicKey.(type) {
	case *ecdsa.PublicKey:
		key, err = ecdsa.GenerateKey(public.Curve, rand.Reader)
	case ed25519.PublicKey:
		_, key, err = ed25519.GenerateKey(rand.Reader)
	default:
		err = fmt.Errorf("its key is a %T", public)
	}
	if err != nil {
		return nil, err
	}
	template := *chain[0]
	template.PublicKey, template.SignatureAlgorithm = key.Public(), x509.UnknownSignatureAlgorithm
	leaf, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf})
	for _, c := range chain[1:] {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), nil
}
