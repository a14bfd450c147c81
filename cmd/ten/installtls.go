package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/server/config"
)

// addTLSFlags adds the flags of `ten install` that write [settings.tls].
func (o *installFlags) addTLSFlags(cmd *cobra.Command) {
	f, t := cmd.Flags(), &o.tls
	f.StringVar(&t.Email, "email", "", "serve HTTPS: order certificates under this `address`, and accept the authority's terms")
	f.BoolVar(&t.Staging, "staging", false, "order from Let's Encrypt's test system, which browsers do not trust")
	f.StringVar(&t.ACMEDirectory, "acme-directory", "", "`URL` of another authority than Let's Encrypt")
	f.StringVar(&t.ACMECAFile, "acme-ca", "", "`file` with the root by which to trust the connection to that authority")
	f.StringVar(&o.provider, "dns-provider", "", "with --email or --caddy: `name` of the domain's DNS provider, for wildcard certificates")
	f.StringVar(&t.DNSEnvFile, "dns-env-file", "", "`file` with that provider's variables, which 'ten certs set --help' lists")
	must(cmd.MarkFlagFilename("acme-ca"))
	must(cmd.MarkFlagFilename("dns-env-file"))
}

// tlsFlags returns the server's flags that --email stands for. Without --email, --dns-provider is Caddy's.
func (o *installFlags) tlsFlags() (config.Flags, error) {
	t := o.tls
	switch {
	case t.Email != "" && o.caddy:
		return t, errors.New("--email makes ten serve HTTPS, and --caddy makes Caddy do so: give one")
	case t.Email != "" && o.provider != "" && t.DNSEnvFile == "":
		return t, errors.New("--dns-provider needs --dns-env-file: 'ten certs set --help' lists the variables for that file")
	case t.Email != "":
		t.TLS, t.DNSProvider = true, o.provider
	case t.Staging || t.ACMEDirectory+t.ACMECAFile+t.DNSEnvFile != "":
		return t, errors.New("--staging, --acme-directory, --acme-ca and --dns-env-file are for ordering certificates: add --email")
	}
	return t, nil
}

// tlsSettings returns the keys of [settings.tls] that flags can give, without those that are unset.
func tlsSettings(t *config.TLS) map[string]any {
	all := map[string]any{
		"enabled": t.Enabled, "acme_email": t.ACMEEmail, "staging": t.Staging, "acme_directory": t.ACMEDirectory,
		"acme_ca_file": t.ACMECAFile, "dns_provider": t.DNSProvider, "dns_env_file": t.DNSEnvFile,
	}
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == "" || v == false })
	return all
}

// checkWrittenTLS refuses flags that ask for more than a file says, and names the lines that are missing.
func checkWrittenTLS(asked, written *config.Config) error {
	var lines []string
	want, have := tlsSettings(&asked.TLS), tlsSettings(&written.TLS)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if want[name] != have[name] {
			lines = append(lines, fmt.Sprintf("%s = %#v", name, want[name]))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	then := "then run 'ten install' without these flags"
	if !written.TLS.Enabled {
		then = "remove a port below [settings], so that HTTP is on port 80; run 'ten install' and 'systemctl restart tenement'"
	}
	return &hintError{
		err:  fmt.Errorf("%s exists and has other settings for HTTPS", written.File),
		hint: "put these below [settings.tls] there:\n    " + strings.Join(lines, "\n    ") + "\n  " + then,
	}
}

// tlsAdvice returns the lines about HTTPS for the end of an installation.
func tlsAdvice(cfg *config.Config) string {
	if !cfg.TLS.Enabled {
		return ""
	}
	text := "  https   'ten certs' shows the certificates; 'ten doctor' checks DNS and ports\n"
	for _, file := range []string{cfg.TLS.DNSEnvFile, cfg.TLS.ACMECAFile} {
		if file != "" {
			text += "  keep    " + file + ": the server reads it at each start\n"
		}
	}
	return text
}
