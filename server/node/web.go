package node

import (
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/server/certificates"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/peers"
)

// webNames returns all names and addresses of this server for the TLS port's certificate. It leaves
// out those that a certificate can't hold.
func webNames(cfg *config.Config, advertised string) []string {
	hostname, _ := os.Hostname() // "" is left out
	var out []string
	add := func(name string) {
		name = strings.ToLower(strings.TrimSuffix(name, "."))
		ip := net.ParseIP(name)
		if ip != nil && ip.IsUnspecified() || ip == nil && secret.CheckWebName(name) != nil || slices.Contains(out, name) {
			return
		}
		out = append(out, name)
	}
	for _, name := range []string{
		"localhost", "127.0.0.1", "::1", hostname, peers.NodeName(cfg), cfg.Bind, advertised, cfg.Domain, "*." + cfg.Domain,
	} {
		add(name)
	}
	for _, name := range cfg.TLSNames {
		add(name)
	}
	return out
}

// openWeb makes the TLS port's first certificate. A failure thus stops the start early.
func (n *Node) openWeb() error {
	n.web = secret.NewWebCertificates(n.peers.Keyring, webNames(n.cfg, n.peers.Host), n.now)
	if n.cfg.TLSPort == 0 {
		return nil
	}
	_, err := n.web.For(nil)
	return err
}

// ownHosts returns the certificate's names that belong to this server alone.
func (n *Node) ownHosts() []string {
	if n.cfg.TLSPort == 0 {
		return nil
	}
	return slices.DeleteFunc(webNames(n.cfg, n.peers.Host), func(name string) bool {
		return net.ParseIP(name) != nil || name == n.cfg.Domain || strings.HasSuffix(name, "."+n.cfg.Domain) || strings.HasPrefix(name, "*.")
	})
}

func (n *Node) openCertificates(_ context.Context, opts Config) (err error) {
	t := &n.cfg.TLS
	n.certificates, err = certificates.New(certificates.Config{
		State: n.consensus, Calls: n.calls, Keyring: n.peers.Keyring, Sealed: n.sealedValues(),
		Domain: n.router.Domain(), Subdomains: slices.Sorted(maps.Keys(n.cfg.Routing.Subdomain)), Knows: n.router.Knows,
		Enabled: t.Enabled, HTTPPort: n.cfg.Port, TLSPort: n.cfg.TLSPort, CertFiles: n.cfg.CertFiles, KeyFiles: n.cfg.KeyFiles, HSTS: t.HSTS.Std(),
		AsksPassword: func(host, path string) bool {
			g := n.router.Match(host, path).Guard
			return g != nil && g.AsksPassword()
		},
		Fallback: n.web.For, Version: opts.Version, Now: n.now, Logger: n.log,
	})
	if err != nil {
		return err
	}
	return n.registry.Register(n.certificates)
}

// tlsStatus describes the certificates of the TLS port.
func (n *Node) tlsStatus() api.TLSStatus {
	out := n.certificates.Status()
	if want := strconv.Itoa(n.cfg.Port); n.cfg.Port != 0 && want != n.httpPort {
		out.Warnings = append(out.Warnings, "HTTP stays on port "+n.httpPort+" until the server is restarted; the configuration says "+want)
	}
	if out.HTTPPort = n.cfg.Port; n.cfg.TLSPort == 0 {
		return out
	}
	out.Enabled, out.Domain, out.HTTPSPort = true, n.cfg.Domain, n.cfg.TLSPort
	cert, err := n.web.For(nil)
	if err != nil { // it was made once before
		n.log.Error("the TLS port has no certificate", "error", err)
		return out
	}
	own := api.TLSCertificate{Names: slices.Clone(cert.Leaf.DNSNames), Issuer: cert.Leaf.Issuer.CommonName, NotAfter: cert.Leaf.NotAfter, Source: api.CertificateCluster}
	for _, ip := range cert.Leaf.IPAddresses {
		own.Names = append(own.Names, ip.String())
	}
	out.Certificates = slices.Insert(out.Certificates, 0, own)
	return out
}
