package certificates

import (
	"crypto/tls"
	"strings"
)

// Named returns the certificate that was ordered or given for a host, or nil. It is for ports other than
// that of HTTPS, where the cluster's own certificate is no fallback.
func (k *Keeper) Named(host string) *tls.Certificate {
	if !k.cfg.Enabled || host == "" {
		return nil
	}
	host, now := strings.ToLower(host), k.cfg.Now()
	s := k.find(host, now)
	if !s.valid(now) && k.cfg.Knows(host) {
		offer(k.unserved, host)
	}
	if s == nil {
		return nil
	}
	return k.withStaple(s, now)
}
