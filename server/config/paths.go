package config

import (
	"net/netip"
	"path/filepath"
)

// Internal returns a path in the part of a data directory that is ten's own.
func Internal(dataDir string, parts ...string) string {
	return filepath.Join(append([]string{dataDir, ".ten"}, parts...)...)
}

// SecretPath is where the server of a data directory keeps its cluster's secret.
func SecretPath(dataDir string) string { return Internal(dataDir, "secret") }

// TrustedNetworks returns TrustedProxies, which Load has checked.
func (c *Config) TrustedNetworks() (out []netip.Prefix) {
	for _, network := range c.TrustedProxies {
		out = append(out, netip.MustParsePrefix(network))
	}
	return out
}
