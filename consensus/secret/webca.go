package secret

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"fmt"
)

// The TLS port is for programs of all kinds, and the verifiers of Windows, macOS and browsers
// don't support Ed25519. So an authority of its own, with keys on P-256, signs certificates for
// that port. The peer port does not use it.
//
// Clients of clusters that are older than this authority trust only the CA. The CA can't vouch for
// the authority: its path length is 0, which allows no authority below it. So for these clients the
// CA itself goes on signing until the secret is replaced, when all clients have to fetch the new
// certificates. A secret with the mark has no such clients.
var mark = []byte("web2")

// marked returns the secret with the mark instead of its last bytes, which leaves 224 random bits.
func (s Secret) marked() Secret {
	copy(s.b[size-len(mark):], mark)
	return s
}

func (s Secret) isMarked() bool { return bytes.HasSuffix(s.b[:], mark) }

// webCA is the authority for the TLS port. All nodes with a secret derive the same one, byte by
// byte: without randomness, ECDSA signatures are those of RFC 6979.
type webCA struct {
	key         *ecdsa.PrivateKey
	certificate *x509.Certificate
}

func (s Secret) webCA() (*webCA, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), s.derive("web ca", 32))
	for n := 2; err != nil; n++ { // one secret in four billion
		key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), s.derive(fmt.Sprintf("web ca %d", n), 32))
	}
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("make web CA: %w", err)
	}
	template := authority("tenement cluster "+s.ID()+" web", public, x509.ECDSAWithSHA256)
	cert, err := sign(nil, template, template, key, key)
	if err != nil {
		return nil, fmt.Errorf("make web CA: %w", err)
	}
	return &webCA{key: key, certificate: cert}, nil
}
