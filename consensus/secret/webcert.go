package secret

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// mintWeb makes a certificate, with a new key, for a port that users' programs connect to. The
// names are hosts or IP addresses, never one that the peer port would take for a node. An old
// certificate is signed by the CA itself, for clients that trust only that; see mark.
func (c *CA) mintWeb(names []string, old bool, now time.Time) (*tls.Certificate, error) {
	template := leaf(now, x509.ExtKeyUsageServerAuth)
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
			continue
		}
		if err := CheckWebName(name); err != nil {
			return nil, fmt.Errorf("make web certificate: %w", err)
		}
		template.DNSNames = append(template.DNSNames, name)
	}
	if len(names) == 0 {
		return nil, errors.New("make web certificate: it would be for no name")
	}
	// There is no common name: a host's name may be too long for it, and nobody reads it.
	template.Subject = pkix.Name{Organization: []string{"tenement"}}
	issuer, signer := c.web.certificate, crypto.Signer(c.web.key)
	var key crypto.Signer
	var err error
	if old {
		issuer, signer = c.certificate, c.key
		_, key, err = ed25519.GenerateKey(rand.Reader)
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return nil, fmt.Errorf("make web certificate: %w", err)
	}
	cert, err := sign(rand.Reader, template, issuer, key, signer)
	if err != nil {
		return nil, fmt.Errorf("make web certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{cert.Raw, issuer.Raw}, PrivateKey: key, Leaf: cert}, nil
}

// CheckWebName returns an error unless a DNS name, or a wildcard, may stand in a web certificate.
// The names by which nodes identify each other may not.
func CheckWebName(name string) error {
	labels := strings.Split(strings.TrimPrefix(name, "*."), ".")
	ok := len(name) <= 253
	for _, l := range labels {
		ok = ok && len(l) >= 1 && len(l) <= 63 && l[0] != '-' && l[len(l)-1] != '-'
		for _, c := range []byte(l) {
			ok = ok && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-' || c == '_')
		}
	}
	switch {
	case !ok:
		return fmt.Errorf("%q is no DNS name in lower case, nor an address", name)
	case strings.HasSuffix("."+name, dnsSuffix):
		return fmt.Errorf("%q is for nodes among themselves", name)
	}
	return nil
}

// WebCertificates are the web certificates of one node. The primary secret's CA signs them. They
// are renewed in For, which TLS calls at every handshake.
type WebCertificates struct {
	keyring *Keyring
	names   []string
	now     func() time.Time

	mu     sync.Mutex
	minted map[bool]*tls.Certificate // by whether it is an old one; see mintWeb
	by     *CA                       // that signed them
}

// NewWebCertificates returns certificates for the given DNS names and addresses.
func NewWebCertificates(k *Keyring, names []string, now func() time.Time) *WebCertificates {
	return &WebCertificates{keyring: k, names: names, now: now}
}

// For returns the certificate to present to a client, or to any client if hello is nil. If some
// clients may trust only the CA itself, all that support its signature get an old certificate.
func (w *WebCertificates) For(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ca, now := w.keyring.CAs()[0], w.now()
	if w.by != ca {
		w.minted, w.by = map[bool]*tls.Certificate{}, ca
	}
	old := !ca.webOnly && hello != nil && slices.Contains(hello.SignatureSchemes, tls.Ed25519)
	if cert := w.minted[old]; cert != nil && fresh(cert, now) {
		return cert, nil
	}
	cert, err := ca.mintWeb(w.names, old, now)
	if err != nil {
		return nil, err
	}
	w.minted[old] = cert
	return cert, nil
}

// PEM returns the certificates of all authorities that sign for TLS ports, the primary secret's
// first. Clients that are to trust these ports need them. They are not secret.
func (k *Keyring) PEM() []byte {
	var out []byte
	for _, ca := range k.CAs() {
		for _, cert := range []*x509.Certificate{ca.web.certificate, ca.certificate} {
			out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
		}
	}
	return out
}
