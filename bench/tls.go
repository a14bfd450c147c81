package main

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
)

// visitorTLS configures a client that takes session tickets, as a browser does, and never resumes.
func visitorTLS() *tls.Config {
	return &tls.Config{
		ServerName: appHost, NextProtos: []string{"http/1.1"}, ClientSessionCache: forgetful{},
		InsecureSkipVerify: true, //nolint:gosec // the benchmark's own servers, on loopback
	}
}

type forgetful struct{}

// Get implements tls.ClientSessionCache.
func (forgetful) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

// Put implements tls.ClientSessionCache.
func (forgetful) Put(string, *tls.ClientSessionState) {}

// negotiate returns the state of a new connection, and a summary of what decides its cost.
func (t *target) negotiate() (tls.ConnectionState, string, error) {
	conn, err := tls.Dial("tcp", t.addr, t.tls)
	if err != nil {
		return tls.ConnectionState{}, "", fmt.Errorf("negotiate TLS: %w", err)
	}
	defer conn.Close() //nolint:errcheck // nothing was sent
	s := conn.ConnectionState()
	return s, fmt.Sprintf("%s, %s, %s, a chain of %d with an %s key", tls.VersionName(s.Version),
		tls.CipherSuiteName(s.CipherSuite), s.CurveID, len(s.PeerCertificates), s.PeerCertificates[0].PublicKeyAlgorithm), nil
}

// alikeTLS returns an error unless the targets that speak TLS all negotiate the same.
func alikeTLS(columns []column, targets []*target) error {
	var first string
	for i, t := range targets {
		if t.tls == nil {
			continue
		}
		_, summary, err := t.negotiate()
		if err != nil {
			return fmt.Errorf("connect to %s: %w", columns[i].name, err)
		}
		if first = cmp.Or(first, summary); summary != first {
			return fmt.Errorf("compare TLS: %s has %s, but %s has %s", columns[i].name, summary, columns[0].name, first)
		}
	}
	return nil
}

// copyTLS returns what a rival needs to speak TLS as ten does: a file with a chain and its key, and the cipher suite.
func (b *bench) copyTLS(ctx context.Context) (file, cipher string, err error) {
	t, err := b.startTen(ctx, overTLS)
	if err != nil {
		return "", "", err
	}
	defer t.stop()
	state, summary, err := t.negotiate()
	if err != nil {
		return "", "", err
	}
	fmt.Println(summary)
	file = filepath.Join(b.dir, "rival.pem")
	text, err := copyChain(state.PeerCertificates)
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		return "", "", fmt.Errorf("copy ten's certificate: %w", err)
	}
	return file, tls.CipherSuiteName(state.CipherSuite), nil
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
