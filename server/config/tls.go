package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/hostname"
	"github.com/tenement-fleet/tenement/internal/keypair"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// The ports of a server with settings.tls.enabled, unless it names others.
const (
	publicHTTPPort = 80
	publicTLSPort  = 443
)

// TLS is settings.tls. Its lists are fields of [Config], so that it stays comparable.
type TLS struct {
	Enabled   bool   `json:"enabled"`
	ACMEEmail string `json:"acme_email,omitempty"`
	Domain    string `json:"domain,omitempty"`
	Staging   bool   `json:"staging,omitempty"`

	// These complete an [api.ACME]. Its secrets are in files.
	ACMEDirectory string `json:"acme_directory,omitempty"`
	ACMECAFile    string `json:"acme_ca_file,omitempty"`
	EABKeyID      string `json:"eab_key_id,omitempty"`
	EABKeyFile    string `json:"eab_key_file,omitempty"`
	DNSProvider   string `json:"dns_provider,omitempty"`
	DNSEnvFile    string `json:"dns_env_file,omitempty"`
	SkipCheck     bool   `json:"skip_check,omitempty"`

	HSTS api.Duration `json:"hsts,omitempty"`
}

var tlsKeys = []key[Config]{
	truth("tls.enabled", "serve HTTPS with the cluster's certificates; port and tls_port are then 80 and 443 unless given", func(c *Config) *bool { return &c.TLS.Enabled }),
	text("tls.acme_email", "contact for the certificate authority; with it the cluster orders certificates, and accepts the authority's terms", func(c *Config) *string { return &c.TLS.ACMEEmail }),
	text("tls.domain", "the original's name for domain", func(c *Config) *string { return &c.TLS.Domain }),
	truth("tls.staging", "order from Let's Encrypt's test system, which browsers do not trust", func(c *Config) *bool { return &c.TLS.Staging }),
	text("tls.acme_directory", "URL of another authority's ACME directory; \"\": Let's Encrypt", func(c *Config) *string { return &c.TLS.ACMEDirectory }),
	text("tls.acme_ca_file", "file with the root by which to trust the connection to that authority", func(c *Config) *string { return &c.TLS.ACMECAFile }),
	text("tls.eab_key_id", "id of the external account binding that some authorities require", func(c *Config) *string { return &c.TLS.EABKeyID }),
	text("tls.eab_key_file", "file with its key", func(c *Config) *string { return &c.TLS.EABKeyFile }),
	text("tls.dns_provider", "who hosts the domain's DNS; with it, wildcards cover all instances", func(c *Config) *string { return &c.TLS.DNSProvider }),
	text("tls.dns_env_file", "file with that provider's variables, as NAME=VALUE", func(c *Config) *string { return &c.TLS.DNSEnvFile }),
	list("tls.resolvers", "name servers to ask in the place of the system's", func(c *Config) *[]string { return &c.Resolvers }),
	truth("tls.skip_check", "order without checking that a host's addresses lead here", func(c *Config) *bool { return &c.TLS.SkipCheck }),
	list("tls.cert_files", "files with certificates of your own, in PEM; read again when they change", func(c *Config) *[]string { return &c.CertFiles }),
	list("tls.key_files", "their keys, in the same order; none: each file has its key", func(c *Config) *[]string { return &c.KeyFiles }),
	duration("tls.hsts", "seconds for which browsers are to refuse plain HTTP (Strict-Transport-Security); 0: no such header", time.Second, 0,
		func(c *Config) *api.Duration { return &c.TLS.HSTS }),
}

// TLSSecretFiles returns the files of settings.tls that programs must not see.
func (c *Config) TLSSecretFiles() []string {
	t, keys := &c.TLS, c.KeyFiles
	if len(keys) == 0 {
		keys = c.CertFiles
	}
	return slices.DeleteFunc(append([]string{t.EABKeyFile, t.DNSEnvFile}, keys...), func(name string) bool { return name == "" })
}

// acme returns the settings that need no file.
func (c *Config) acme() api.ACME {
	t := &c.TLS
	a := api.ACME{Email: t.ACMEEmail, Directory: t.ACMEDirectory, EABKeyID: t.EABKeyID, DNSProvider: t.DNSProvider, Resolvers: c.Resolvers, SkipCheck: t.SkipCheck}
	if t.Staging {
		a.Directory = cmp.Or(a.Directory, api.LetsEncryptStaging)
	}
	a.SetDefaults()
	return a
}

// ACME returns where settings.tls orders certificates. It reads files, and its errors hold no secret.
func (c *Config) ACME() (api.ACME, error) {
	a, t := c.acme(), &c.TLS
	ca, caErr := readTLSFile("the authority's root", t.ACMECAFile)
	key, keyErr := readTLSFile("the key of the account binding", t.EABKeyFile)
	env, envErr := readTLSFile("the DNS provider's variables", t.DNSEnvFile)
	if err := cmp.Or(caErr, keyErr, envErr); err != nil {
		return api.ACME{}, err
	}
	a.CA, a.Secrets.EABKey = ca, typed.Text(key)
	if env == "" {
		return a, nil
	}
	if a.Secrets.DNS, envErr = typed.Env(env); envErr != nil {
		return api.ACME{}, fmt.Errorf("read %s: %w", t.DNSEnvFile, envErr)
	}
	return a, nil
}

func readTLSFile(what, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	content, err := os.ReadFile(name)
	if e, ok := errors.AsType[*os.PathError](err); ok { // its path may be the secret itself, given by mistake
		return "", fmt.Errorf("read the file with %s: %w", what, e.Err)
	}
	if err == nil && typed.Text(content) == "" {
		err = fmt.Errorf("read %s: %s is empty", what, name)
	}
	return typed.Decode(content), err
}

// acmeSettings maps the fields of [api.ACME] to their settings.
var acmeSettings = map[string]string{ //nolint:gosec // names of settings
	"email": "tls.acme_email", "directory": "tls.acme_directory", "ca": "tls.acme_ca_file", "eab_key_id": "tls.eab_key_id",
	"secrets.eab_key": "tls.eab_key_file", "dns_provider": "tls.dns_provider", "secrets.dns": "tls.dns_env_file",
	"resolvers": "tls.resolvers",
}

// checkTLS checks settings.tls, and lets it change the defaults of domain and ports.
func (l *loader) checkTLS() {
	c, t := l.cfg, &l.cfg.TLS
	for _, list := range []*[]string{&c.Resolvers, &c.CertFiles, &c.KeyFiles} {
		if len(*list) == 0 {
			*list = nil
		}
	}
	if !t.Enabled {
		return
	}
	if !l.given("port") {
		c.Port = publicHTTPPort
	}
	c.TLSPort = cmp.Or(c.TLSPort, publicTLSPort)
	if t.Domain != "" && !l.given("domain") {
		c.Domain = t.Domain
	} else if t.Domain != "" && !strings.EqualFold(t.Domain, c.Domain) {
		l.notes = append(l.notes, "settings.tls.domain has no effect: the domain is "+c.Domain)
	}
	if len(c.KeyFiles) > 0 && len(c.KeyFiles) != len(c.CertFiles) {
		l.addSetting("tls.key_files", strconv.Itoa(len(c.KeyFiles))+" files", "one for each of the "+strconv.Itoa(len(c.CertFiles))+" certificate files", "")
	} else if !l.elsewhere && !l.pushed {
		for i, name := range c.CertFiles {
			if _, err := keypair.Read(c.CertFiles, c.KeyFiles, i); err != nil {
				l.addSetting("tls.cert_files", quoted(name), "a certificate that can be served", err.Error())
			}
		}
	}
	if t.ACMEEmail != "" {
		l.checkACME()
	} else if t.Staging || t.SkipCheck || c.Resolvers != nil || t.ACMEDirectory+t.ACMECAFile+t.EABKeyID+t.EABKeyFile+t.DNSProvider+t.DNSEnvFile != "" {
		l.addSetting("tls.enabled", "settings for ordering certificates, but no e-mail address", "--email or settings.tls.acme_email, too", "")
	}
}

func (l *loader) checkACME() {
	c, t := l.cfg, &l.cfg.TLS
	a, err := c.acme(), error(nil)
	if !l.elsewhere && !l.pushed {
		if a, err = c.ACME(); err != nil {
			l.addSetting("tls.enabled", "files that can't be read", "readable ones", err.Error())
			return
		}
		err = a.ValidateSecrets()
	}
	for _, f := range api.FieldsOf(cmp.Or(a.Validate(), err)) {
		l.addSetting(acmeSettings[f.Field], quoted(f.Got), f.Want, "")
	}
	if t.Staging && t.ACMEDirectory != "" {
		l.addSetting("tls.staging", "true", "either staging or another authority", "")
	}
	if t.ACMEDirectory == "" && hostname.Private(c.Domain) {
		l.addSetting("domain", quoted(c.Domain), `a public name such as "example.com": Let's Encrypt certifies no other`,
			"give --domain; for a private name use --acme-directory, --cert-file, or --tls-port with the cluster's own CA")
	}
}

func (l *loader) given(setting string) bool {
	_, ok := l.from[setting]
	return ok
}
