package api

import (
	"crypto/x509"
	"encoding/base64"
	"maps"
	"net"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"
)

// The directories of Let's Encrypt. Browsers trust no certificate of the second.
const (
	LetsEncrypt        = "https://acme-v02.api.letsencrypt.org/directory"
	LetsEncryptStaging = "https://acme-staging-v02.api.letsencrypt.org/directory"
)

// ACME says where a cluster orders its certificates. A cluster has at most one. Setting it accepts the
// authority's terms of service.
type ACME struct {
	Email string `json:"email"`
	// Directory is the authority's URL; the default is [LetsEncrypt].
	Directory string `json:"directory,omitempty"`
	// CA holds further roots, in PEM, by which to trust the connection to Directory.
	CA string `json:"ca,omitempty"`
	// EABKeyID names the external account binding that some authorities require.
	EABKeyID string `json:"eab_key_id,omitempty"`
	// DNSProvider is a key of [DNSProviders]. With it, wildcards cover the cluster's domain.
	DNSProvider string `json:"dns_provider,omitempty"`
	// Resolvers replace the system's name servers, as ADDRESS or ADDRESS:PORT.
	Resolvers []string `json:"resolvers,omitempty"`
	// SkipCheck orders for a host without checking that its addresses lead to the cluster.
	SkipCheck bool `json:"skip_check,omitempty"`
	// Secrets are in no answer. A put without one keeps the stored one, while what it belongs to stays.
	Secrets ACMESecrets `json:"secrets,omitzero"`

	// The server writes the rest.
	Source   Source `json:"source,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
}

// ACMESecrets open the accounts at the authority and at the DNS provider.
type ACMESecrets struct {
	EABKey string `json:"eab_key,omitempty"` // in base64url
	// DNS holds the variables of the DNS provider.
	DNS map[string]string `json:"dns,omitempty"`
}

// DNSProviders returns the variables of each DNS provider, under the names that lego and Traefik give
// them. A name in brackets is optional.
func DNSProviders() map[string][]string {
	return map[string][]string{
		"acmedns":      {"ACME_DNS_API_BASE", "[ACME_DNS_STORAGE_PATH]", "[ACME_DNS_STORAGE_BASE_URL]"},
		"cloudflare":   {"CF_DNS_API_TOKEN", "[CF_ZONE_API_TOKEN]"},
		"digitalocean": {"DO_AUTH_TOKEN"},
		"dnsupdate":    {"DNSUPDATE_NAMESERVER", "[DNSUPDATE_TSIG_KEY]", "[DNSUPDATE_TSIG_SECRET]", "[DNSUPDATE_TSIG_ALGORITHM]", "[DNSUPDATE_SEQUENCE_INTERVAL]"},
		"exec":         {"EXEC_PATH", "[EXEC_MODE]", "[EXEC_SEQUENCE_INTERVAL]"},
		"gandiv5":      {"GANDIV5_PERSONAL_ACCESS_TOKEN"},
		"hetzner":      {"HETZNER_API_TOKEN"},
		"httpreq":      {"HTTPREQ_ENDPOINT", "[HTTPREQ_MODE]", "[HTTPREQ_USERNAME]", "[HTTPREQ_PASSWORD]"},
		"ionos":        {"IONOS_API_KEY"},
		"netcup":       {"NETCUP_CUSTOMER_NUMBER", "NETCUP_API_KEY", "NETCUP_API_PASSWORD"},
		"ovh":          {"OVH_ENDPOINT", "OVH_APPLICATION_KEY", "OVH_APPLICATION_SECRET", "OVH_CONSUMER_KEY"},
		"porkbun":      {"PORKBUN_API_KEY", "PORKBUN_SECRET_API_KEY"},
	}
}

// SetDefaults fills every unset field with its default, and gives each resolver a port.
func (a *ACME) SetDefaults() {
	setDefault(&a.Directory, LetsEncrypt)
	setDefault(&a.Source, SourceAPI)
	a.Resolvers = slices.Clone(a.Resolvers)
	for i, r := range a.Resolvers {
		if _, err := netip.ParseAddr(r); err == nil {
			a.Resolvers[i] = net.JoinHostPort(r, "53")
		}
	}
}

// Validate checks the settings after SetDefaults, without their secrets.
func (a *ACME) Validate() error {
	var c fieldChecks
	address, err := mail.ParseAddress(a.Email)
	check(&c, err == nil && address.Address == a.Email, "email", a.Email, "an address such as ops@example.com")
	u, err := url.Parse(a.Directory)
	if err == nil && u.User != nil {
		check(&c, false, "directory", "(hidden)", "a URL without user and password")
	} else {
		check(&c, err == nil && u.Scheme == "https" && u.Host != "", "directory", a.Directory, "the https URL of an ACME directory")
	}
	check(&c, a.CA == "" || x509.NewCertPool().AppendCertsFromPEM([]byte(a.CA)), "ca", "no certificate", "certificates in PEM")
	check(&c, !strings.Contains(a.CA, "PRIVATE KEY"), "ca", "a private key", "certificates only")
	providers := DNSProviders()
	check(&c, a.DNSProvider == "" || providers[a.DNSProvider] != nil, "dns_provider", a.DNSProvider,
		"one of "+strings.Join(slices.Sorted(maps.Keys(providers)), ", ")+"; exec and httpreq reach any other")
	for _, r := range a.Resolvers {
		_, err := netip.ParseAddrPort(r)
		check(&c, err == nil, "resolvers", r, `addresses such as "1.1.1.1" or "10.0.0.2:5353"`)
	}
	return c.err()
}

// ValidateSecrets checks that the secrets fit the other fields. Its errors hold no secret.
func (a *ACME) ValidateSecrets() error {
	var c fieldChecks
	s := a.Secrets
	_, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(s.EABKey, "="))
	check(&c, err == nil, "secrets.eab_key", "(hidden)", "the key in base64url, as the authority shows it")
	check(&c, a.EABKeyID == "" || s.EABKey != "", "secrets.eab_key", "", "the key that belongs to eab_key_id")
	check(&c, a.EABKeyID != "" || s.EABKey == "", "eab_key_id", "", "the id that belongs to the key")
	check(&c, a.DNSProvider != "" || len(s.DNS) == 0, "dns_provider", "", "the provider that the variables are for")
	names, unknown := DNSProviders()[a.DNSProvider], maps.Clone(s.DNS)
	want := "the variables of " + a.DNSProvider + ": " + strings.Join(names, " ")
	for _, name := range names {
		check(&c, name[0] == '[' || s.DNS[name] != "", "secrets.dns", "no "+name, want)
		delete(unknown, strings.Trim(name, "[]"))
	}
	for _, name := range slices.Sorted(maps.Keys(unknown)) {
		if strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_5") != "" { // perhaps a token in the place of a name
			name = "(hidden)"
		}
		check(&c, names == nil, "secrets.dns", name, want)
	}
	return c.err()
}

// TLSStatus answers GET /api/tls/status.
type TLSStatus struct {
	Enabled bool   `json:"enabled"`
	Domain  string `json:"domain,omitempty"`
	// Certificates begins with the one from the cluster's CA, which serves every host that has no other.
	Certificates []TLSCertificate `json:"certificates,omitempty"`
	// HTTPPort and HTTPSPort are the settings port and tls_port.
	HTTPPort  int `json:"http_port,omitempty"`
	HTTPSPort int `json:"https_port,omitempty"`

	// Authority is the directory at which the cluster orders; empty if it orders nothing.
	Authority string `json:"authority,omitempty"`
	// AuthorityProblem says why the leader can't use its account there. Warnings has the same text.
	AuthorityProblem string `json:"authority_problem,omitempty"`
	// Missing counts the certificates that hosts wait for. Queue lists the first thousand, in order.
	Missing int        `json:"missing,omitempty"`
	Queue   []TLSOrder `json:"queue,omitempty"`
	// Warnings are about the settings, the account and the authority's limits.
	Warnings []string `json:"warnings,omitempty"`
}

// CertificateSource says where a certificate comes from.
type CertificateSource string

// The sources.
const (
	CertificateCluster CertificateSource = "cluster" // the cluster's own CA
	CertificateFile    CertificateSource = "file"
	CertificateACME    CertificateSource = "acme"
)

// TLSCertificate is one certificate that the node serves.
type TLSCertificate struct {
	Names    []string          `json:"names"`
	Issuer   string            `json:"issuer"`
	NotAfter time.Time         `json:"not_after"`
	Source   CertificateSource `json:"source,omitempty"`
	// RenewAt is the time of the next order. It is absent if the cluster will make none.
	RenewAt time.Time `json:"renew_at,omitzero"`
	// Problem says why the certificate was not renewed, or not read again.
	Problem string `json:"problem,omitempty"`
}

// TLSOrder is a certificate that hosts wait for.
type TLSOrder struct {
	Names []string `json:"names"`
	// At is the time of the next attempt, if it has to wait.
	At time.Time `json:"at,omitzero"`
	// EndedAt is the end of the former certificate, which still serves.
	EndedAt time.Time `json:"ended_at,omitzero"`
	// Problem says why it is missing. It is empty while the order only waits for its turn.
	Problem string `json:"problem,omitempty"`
}

// RenewRequest is the body of POST /api/tls/renew.
type RenewRequest struct {
	// Host is a name of the certificate, or a host that it covers.
	Host string `json:"host"`
}
