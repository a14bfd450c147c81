package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/server/config"
)

const certsSetHelp = `Says where the cluster orders certificates, and accepts that authority's terms.
These settings win over those of the servers' flags and files. Each server
still needs --tls to serve the certificates.

What you leave out keeps its value. An empty value removes a setting, as in
--dns-provider "", and so do --staging=false and --skip-check=false. Another
authority or DNS provider needs its own secrets.

The file of --dns-env-file has these variables; those in brackets are optional:
`

// acmeFlags maps the fields of [api.ACME] to the flags that set them.
var acmeFlags = map[string]string{ //nolint:gosec // names, no secrets
	"email": "email", "directory": "acme-directory", "ca": "acme-ca", "eab_key_id": "eab-key-id", "secrets.eab_key": "eab-key-file",
	"dns_provider": "dns-provider", "secrets.dns": "dns-env-file", "resolvers": "resolver", "skip_check": "skip-check",
}

func dnsProviders(context.Context) []string { return slices.Sorted(maps.Keys(api.DNSProviders())) }

func (a *app) certsSetCommand() *cobra.Command {
	var t config.TLS
	help, variables := certsSetHelp, api.DNSProviders()
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		help += "\n" + wrap(strings.Join(variables[name], " "), 80, "  "+name+strings.Repeat(" ", max(1, 14-len(name))), strings.Repeat(" ", 16))
	}
	cmd := &cobra.Command{
		Use: "set", Short: "Name the authority, the account and the DNS provider", Args: between(0, 0), Long: help,
		Example: `  ten certs set --email ops@example.com
  ten certs set --dns-provider cloudflare --dns-env-file cloudflare.env
  ten certs set --staging=false`,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.setCertificates(cmd, &t) },
	}
	f := cmd.Flags()
	f.StringVar(&t.ACMEEmail, "email", "", "contact `address` for the authority; needed the first time")
	f.BoolVar(&t.Staging, "staging", false, "order from Let's Encrypt's test system, which browsers do not trust")
	f.StringVar(&t.ACMEDirectory, "acme-directory", "", "`URL` of another authority than Let's Encrypt")
	f.StringVar(&t.ACMECAFile, "acme-ca", "", "`file` with the root by which to trust the connection to that authority")
	f.StringVar(&t.EABKeyID, "eab-key-id", "", "`id` of the external account binding that some authorities require")
	f.StringVar(&t.EABKeyFile, "eab-key-file", "", "`file` with the key of that binding")
	f.StringVar(&t.DNSProvider, "dns-provider", "", "`name` of the domain's DNS provider; wildcards then cover all instances")
	f.StringVar(&t.DNSEnvFile, "dns-env-file", "", "`file` with that provider's variables, as NAME=VALUE")
	f.StringSliceVar(&t.Resolvers, "resolver", nil, "`addresses` of name servers to ask in the place of the system's")
	f.BoolVar(&t.SkipCheck, "skip-check", false, "order without checking that a host's addresses lead to the cluster")
	for _, name := range []string{"acme-ca", "eab-key-file", "dns-env-file"} {
		must(cmd.MarkFlagFilename(name))
	}
	must(cmd.RegisterFlagCompletionFunc("dns-provider", completeFlag(dnsProviders)))
	return cmd
}

func checkCertsFlags(t *config.TLS, given func(flag string) bool) error {
	switch {
	case !given("staging") && !slices.ContainsFunc(slices.Collect(maps.Values(acmeFlags)), given):
		return errors.New("name a setting to change; 'ten certs' shows the present ones")
	case t.Staging && t.ACMEDirectory != "":
		return errors.New("--staging and --acme-directory name two authorities: give one")
	case given("email") && t.ACMEEmail == "":
		return errors.New("the authority needs an address: give one, or end the orders with 'ten certs off'")
	case given("eab-key-file") && t.EABKeyFile == "":
		return errors.New(`--eab-key-file names no file: --eab-key-id "" removes the binding with its key`)
	case given("dns-env-file") && t.DNSEnvFile == "":
		return errors.New(`--dns-env-file names no file: --dns-provider "" removes the provider with its variables`)
	default:
		return nil
	}
}

func (a *app) setCertificates(cmd *cobra.Command, t *config.TLS) error {
	given := cmd.Flags().Changed
	if err := checkCertsFlags(t, given); err != nil {
		return refused(cmd, err)
	}
	asked, err := t.ACME()
	if err != nil {
		return err
	}
	var set *api.ACME
	var status *api.TLSStatus
	err = a.call(cmd.Context(), "changing the settings", answerTime, func(ctx context.Context, c *client.Client) error {
		var ifMatch *uint64
		have, err := c.ACME(client.Consistent(ctx))
		switch code := api.CodeOf(err); {
		case err == nil:
			ifMatch = &have.Revision
		case code != api.CodeNotFound && code != api.CodeConflict: // a put replaces settings that can't be read
			return err
		case !given("email"):
			return refused(cmd, errors.New("the cluster has no account yet: add --email"))
		default:
			have = &api.ACME{}
		}
		if set, err = c.PutACME(ctx, changedACME(*have, asked, given), ifMatch); err == nil {
			status, _ = c.TLSStatus(ctx) // only for its warnings
		}
		return err
	})
	if err != nil {
		return byFlags(cmd, err)
	}
	if a.json {
		return a.printJSON(set)
	}
	err = a.printWrapped(describeACME(set.Directory, set))
	if status != nil {
		for _, w := range status.Warnings {
			a.tell("warning", w)
		}
	}
	a.note("the leader orders in the background: 'ten certs' shows how it goes")
	return err
}

// changedACME returns the stored settings with what the given flags ask for.
func changedACME(have, asked api.ACME, given func(flag string) bool) *api.ACME {
	staging := api.LetsEncryptStaging
	if given("acme-directory") || given("staging") && (asked.Directory == staging || have.Directory == staging) {
		have.Directory = asked.Directory // --staging=false leaves another authority alone
	}
	for flag, take := range map[string]func(){
		"email":        func() { have.Email = asked.Email },
		"acme-ca":      func() { have.CA = asked.CA },
		"eab-key-id":   func() { have.EABKeyID = asked.EABKeyID },
		"dns-provider": func() { have.DNSProvider = asked.DNSProvider },
		"resolver":     func() { have.Resolvers = asked.Resolvers },
		"skip-check":   func() { have.SkipCheck = asked.SkipCheck },
	} {
		if given(flag) {
			take()
		}
	}
	have.Secrets, have.Source, have.Revision = asked.Secrets, "", 0
	return &have
}

// byFlags makes an error about fields of [api.ACME] name the flags.
func byFlags(cmd *cobra.Command, err error) error {
	fields := slices.Clone(api.FieldsOf(err))
	for i, f := range fields {
		if acmeFlags[f.Field] == "" {
			return err
		}
		fields[i].Field = "--" + acmeFlags[f.Field]
	}
	if len(fields) == 0 {
		return err
	}
	return refused(cmd, fields)
}

func (a *app) certsOffCommand() *cobra.Command {
	return &cobra.Command{
		Use: "off", Short: "Order and renew no more certificates", Args: between(0, 0),
		Long: `The cluster forgets the authority and the secrets of the DNS provider. The
certificates serve until they end. A server that has an e-mail address in its
flags or its file brings its own settings back at its next start.`,
		Example: "  ten certs off",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var have *api.ACME
			err := a.call(cmd.Context(), "ending the orders", answerTime, func(ctx context.Context, c *client.Client) error {
				have, _ = c.ACME(ctx) // the removal has the error that counts
				return c.DeleteACME(ctx, nil)
			})
			if err != nil {
				return err
			}
			if have != nil && have.Source == api.SourceFile {
				defer a.tell("warning", "a server's next start brings the settings back: remove its --email or settings.tls.acme_email")
			}
			return a.printResult(nil, "no more certificates are ordered or renewed; the present ones serve until they end")
		},
	}
}
