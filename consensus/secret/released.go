package secret

import (
	"crypto/tls"
	"time"
)

// MintWeb makes a certificate for hosts or IP addresses. The CA itself signs it, with Ed25519.
func (c *CA) MintWeb(names []string, now time.Time) (*tls.Certificate, error) {
	return c.mintWeb(names, true, now)
}

// Get returns the certificate for a client that supports Ed25519.
//
// Deprecated: use [WebCertificates.For].
func (w *WebCertificates) Get() (*tls.Certificate, error) {
	return w.For(&tls.ClientHelloInfo{SignatureSchemes: []tls.SignatureScheme{tls.Ed25519}})
}
