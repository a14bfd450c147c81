// Package keypair reads the certificate files that people bring.
package keypair

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// Read reads the i-th of certFiles with the i-th of keyFiles. Without keyFiles, the certificate's file
// holds the key too.
func Read(certFiles, keyFiles []string, i int) (tls.Certificate, error) {
	name, keyName := certFiles[i], certFiles[i]
	if len(keyFiles) > 0 {
		keyName = keyFiles[i]
	}
	chain, chainErr := os.ReadFile(name)
	key, keyErr := os.ReadFile(keyName)
	if err := cmp.Or(chainErr, keyErr); err != nil {
		return tls.Certificate{}, fmt.Errorf("read certificate: %w", err)
	}
	c, err := tls.X509KeyPair([]byte(typed.Decode(chain)), []byte(typed.Decode(key)))
	if err == nil && len(c.Leaf.DNSNames) == 0 {
		err = errors.New("it has no DNS name, and browsers ignore the common name")
	}
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("read certificate %s with the key in %s: %w: want PEM, the host's certificate first, and its key without a password", name, keyName, err)
	}
	return c, nil
}
