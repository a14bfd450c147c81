package api

import (
	"cmp"
	"crypto/x509"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// DockerHub is the host of images whose names have none.
const DockerHub = "docker.io"

// ImageRegistry says how the servers reach one registry of container images.
type ImageRegistry struct {
	// Host is the part of an image's name before the first slash, as [ImageHost] spells it.
	Host     string `json:"host"`
	Username string `json:"username,omitempty"`
	// Password is in no answer. A put without it keeps the stored one while Username stays.
	Password string `json:"password,omitempty"`
	// Mirrors are asked first, in their order: HOST or HOST/PREFIX. Each has the settings of its own host.
	Mirrors []string `json:"mirrors,omitempty"`
	// PlainHTTP allows HTTP without TLS. A registry on loopback needs no such permission.
	PlainHTTP bool `json:"plain_http,omitempty"`
	// CA holds further roots, in PEM, by which to trust the connection.
	CA string `json:"ca,omitempty"`

	// The server writes the rest.
	Source   Source `json:"source,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	// PasswordRevision is the revision at which the password last changed.
	PasswordRevision uint64 `json:"password_revision,omitempty"`
}

// ImageHost returns the one spelling of a registry's host. It also reads the URLs in Docker's config.json.
func ImageHost(text string) string {
	host := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(text), "https://"), "http://")
	host = strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(host, "/"), "/v1"), "/v2")
	if host == "index.docker.io" || host == "registry-1.docker.io" {
		return DockerHub
	}
	return host
}

// ValidImageHost reports whether an image's name can begin with host: it has a dot or a port, or is localhost.
func ValidImageHost(host string) bool {
	u, err := url.Parse("//" + host)
	if err != nil || u.Host != host || len(host) > 255 || strings.HasSuffix(host, ":") {
		return false
	}
	if port, err := strconv.ParseUint(cmp.Or(u.Port(), "1"), 10, 16); err != nil || port == 0 {
		return false
	}
	name := u.Hostname()
	if addr, err := netip.ParseAddr(name); err == nil {
		return addr.Zone() == "" && strings.HasPrefix(net.JoinHostPort(name, u.Port()), host)
	}
	plain := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789.-_") == "" && !slices.Contains(strings.Split(name, "."), "")
	return plain && (strings.ContainsAny(host, ".:") || host == "localhost")
}

// Equal reports whether two registries have the same user-written fields. It ignores the password.
func (r *ImageRegistry) Equal(o *ImageRegistry) bool {
	return r.Host == o.Host && r.Username == o.Username && slices.Equal(r.Mirrors, o.Mirrors) && r.PlainHTTP == o.PlainHTTP && r.CA == o.CA
}

// Validate checks a registry. Its password may be missing.
func (r *ImageRegistry) Validate() error {
	const maxMirrors = 8
	shown := func(host string) string {
		if strings.Contains(host, "@") { // it may hold a password
			return "(hidden)"
		}
		return host
	}
	var c fieldChecks
	check(&c, ValidImageHost(r.Host), "host", shown(r.Host), `a host such as "ghcr.io", "docker.io" or "registry.example.com:5000", without a path`)
	check(&c, len(r.Username) <= 256 && !strings.Contains(r.Username, ":") && !strings.ContainsFunc(r.Username, unicode.IsControl),
		"username", "(hidden)", "at most 256 bytes on one line, without a colon")
	check(&c, len(r.Password) <= 16<<10, "password", "(hidden)", "at most 16KiB")
	check(&c, r.Password == "" || r.Username != "", "username", r.Username, "the user whose password it is")
	check(&c, len(r.Mirrors) <= maxMirrors, "mirrors", len(r.Mirrors), "at most 8")
	for _, mirror := range r.Mirrors[:min(len(r.Mirrors), maxMirrors)] {
		host, prefix, _ := strings.Cut(mirror, "/")
		plain := len(prefix) <= 128 && strings.Trim(prefix, "abcdefghijklmnopqrstuvwxyz0123456789.-_/") == "" && !slices.Contains(strings.Split(mirror, "/"), "")
		check(&c, ValidImageHost(host) && plain, "mirrors", shown(mirror), `HOST or HOST/PREFIX, such as "mirror.example.com/hub", without https://`)
	}
	check(&c, r.CA == "" || x509.NewCertPool().AppendCertsFromPEM([]byte(r.CA)), "ca", "no certificate", "certificates in PEM")
	check(&c, !strings.Contains(r.CA, "PRIVATE KEY"), "ca", "a private key", "certificates only")
	check(&c, len(r.CA) <= 16<<10, "ca", Size(len(r.CA)), "at most 16KiB: the system's roots are trusted anyway")
	return c.err()
}
