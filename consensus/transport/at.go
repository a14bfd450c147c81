package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
)

// At returns an HTTP client whose requests all go to an address, whichever node of the cluster
// is there. A server needs it while it knows where to ask, but not yet whom. Each request has a
// connection of its own. Errors are as those of [Transport.Client]. The node that answers is
// looked for at this address from then on.
func (t *Transport) At(address string) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return t.dialAt(ctx, "", address, protoHTTP1)
			},
			DisableKeepAlives:      true,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxHeaderBytes,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// verify checks what TLS would, but for the name, of a server that may be any node.
func (t *Transport) verify(certificates []*x509.Certificate) ([][]*x509.Certificate, error) {
	if len(certificates) == 0 {
		return nil, errors.New("the peer showed no certificate")
	}
	between := x509.NewCertPool()
	for _, cert := range certificates[1:] {
		between.AddCert(cert)
	}
	chains, err := certificates[0].Verify(x509.VerifyOptions{
		Roots: t.cfg.Keyring.Pool(), Intermediates: between, CurrentTime: t.cfg.Now(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return nil, &tls.CertificateVerificationError{UnverifiedCertificates: certificates, Err: err}
	}
	return chains, nil
}
