package config

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

const withTLS = "[settings.tls]\nenabled = true\nacme_email = \"ops@example.com\"\ndomain = \"example.com\"\n"

// The original's three keys are enough.
func TestTLSDefaults(t *testing.T) {
	c, _ := load(t, withTLS)
	a, err := c.ACME()
	if err != nil || c.Port != 80 || c.TLSPort != 443 || c.Domain != "example.com" || a.Directory != api.LetsEncrypt {
		t.Errorf("got ports %d and %d, %s, %+v, %v", c.Port, c.TLSPort, c.Domain, a, err)
	}
	c, _ = load(t, withTLS, "TENEMENT_PORT=8080", "TENEMENT_TLS_PORT=8443", "TENEMENT_TLS_STAGING=true")
	if a, _ = c.ACME(); c.Port != 8080 || c.TLSPort != 8443 || a.Directory != api.LetsEncryptStaging {
		t.Errorf("got ports %d and %d, %+v", c.Port, c.TLSPort, a)
	}
}

func TestDNSVariables(t *testing.T) {
	for env, want := range map[string]string{
		"\ufeffexport DO_AUTH_TOKEN=\"sesame\"\r\n": "",
		"DO_TOKEN=sesame":            `got "no DO_AUTH_TOKEN", want the variables of digitalocean`,
		"sesame":                     "line 1 is not NAME=VALUE",
		"DO_AUTH_TOKEN=x\nsesame0==": `got "(hidden)"`,
		"\n":                         "is empty",
	} {
		dir := write(t, map[string]string{fileName: withTLS + "dns_provider = \"digitalocean\"\ndns_env_file = \"dns.env\"\n", "dns.env": env})
		c, err := Load(options(dir))
		if want != "" {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
				t.Errorf("%q: got %v, want %s", env, err, want)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if a, err := c.ACME(); err != nil || a.Secrets.DNS["DO_AUTH_TOKEN"] != "sesame" {
			t.Errorf("%q: got %+v, %v", env, a, err)
		}
	}
}

// 'ten config' and 'ten doctor' find a pair that would keep the server from starting.
func TestCertificateFilesAreChecked(t *testing.T) {
	dir := write(t, map[string]string{fileName: "[settings]\ndomain = \"Bücher.example.\"\n[settings.tls]\nenabled = true\n", "a.pem": "no PEM"})
	if c, err := Load(options(dir)); err != nil || c.Domain != "xn--bcher-kva.example" {
		t.Errorf("got %+v, %v", c, err)
	}
	if _, err := Load(options(dir, "TENEMENT_TLS_CERT_FILES="+dir+"/a.pem")); err == nil || !strings.Contains(err.Error(), "want PEM") {
		t.Errorf("got %v", err)
	}
}
