package install

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strings"
)

// caddyEnvironment has the credentials of a DNS provider, for Caddy's service to read.
const caddyEnvironment = "/etc/caddy/environment"

// keys are the settings of Caddy's DNS modules, by provider. An empty list means a single token
// behind the provider's name. The value of each setting is a variable of Caddy's environment, named
// after provider and key.
var keys = map[string][]string{
	"alidns":         {"access_key_id", "access_key_secret"},
	"azure":          {"tenant_id", "client_id", "client_secret", "subscription_id", "resource_group_name"},
	"cloudflare":     {},
	"desec":          {"token"},
	"digitalocean":   {},
	"duckdns":        {},
	"gandi":          {},
	"godaddy":        {"api_token"},
	"googleclouddns": {"gcp_project"}, // Google's own libraries find the rest
	"hetzner":        {},
	"ionos":          {},
	"linode":         {},
	"namecheap":      {"api_key", "user"},
	"netcup":         {"customer_number", "api_key", "api_password"},
	"ovh":            {"endpoint", "application_key", "application_secret", "consumer_key"},
	"porkbun":        {"api_key", "api_secret_key"},
	"tencentcloud":   {"secret_id", "secret_key"},
	"vultr":          {},
}

// route53 finds its credentials by itself, as all programs of AWS do.
const route53 = "route53"

// Guessed reports whether the settings of the provider's module are a guess. The guess is a single
// token, as most want.
func (c *Caddy) Guessed() bool {
	_, known := keys[c.Provider]
	return !known && c.Provider != route53
}

// variables returns the variables that the provider's module needs.
func (c *Caddy) variables() (out []string) {
	switch list := keys[c.Provider]; {
	case c.Provider == "" || c.Provider == route53:
		return nil
	case len(list) == 0:
		return []string{c.variable("api_token")}
	default:
		for _, key := range list {
			out = append(out, c.variable(key))
		}
		return out
	}
}

func (c *Caddy) variable(key string) string { return strings.ToUpper(c.Provider + "_" + key) }

// Credentials names these variables in words.
func (c *Caddy) Credentials() string {
	if c.Provider == route53 {
		return "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	}
	names := c.variables()
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// Directive returns the provider with the settings of its module, as the Caddyfile has them.
func (c *Caddy) Directive() string {
	list := keys[c.Provider]
	switch {
	case c.Provider == route53:
		return c.Provider
	case len(list) == 0:
		return c.Provider + " {env." + c.variable("api_token") + "}"
	}
	text := c.Provider + " {\n"
	for _, key := range list {
		text += "\t\t\t" + key + " {env." + c.variable(key) + "}\n"
	}
	return text + "\t\t}"
}

// missing returns the variables that neither this process nor Caddy has.
func (c *Caddy) missing() []string {
	given := environmentOf(caddyEnvironment)
	return slices.DeleteFunc(c.variables(), func(name string) bool {
		return os.Getenv(name) != "" || slices.ContainsFunc(given, func(v string) bool { return strings.HasPrefix(v, name+"=") && len(v) > len(name)+1 })
	})
}

// environmentOf reads a file with a variable on each line, as systemd does. It returns none if
// there is no file.
func environmentOf(file string) (out []string) {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close() //nolint:errcheck // only read
	for lines := bufio.NewScanner(f); lines.Scan(); {
		name, value, ok := strings.Cut(strings.TrimSpace(lines.Text()), "=")
		if !ok || strings.HasPrefix(name, "#") || strings.HasPrefix(name, ";") {
			continue
		}
		for _, quote := range []string{`"`, "'"} {
			if len(value) > 1 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
				value = value[1 : len(value)-1]
				break
			}
		}
		out = append(out, name+"="+value)
	}
	return out
}

// credentialed returns an error that names the missing variables and the file that they belong in.
func (c *Caddy) credentialed() error {
	if names := c.missing(); len(names) > 0 {
		return fmt.Errorf("the module dns.providers.%s needs %s: put a line %s=... into %s, which only root should be able to read",
			c.Provider, strings.Join(names, ", "), names[0], caddyEnvironment)
	}
	return nil
}
