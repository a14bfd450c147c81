package install

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/tenement-fleet/tenement/api"
)

const (
	caddyfile    = "/etc/caddy/Caddyfile"
	caddyBefore  = caddyfile + ".before-ten"
	caddyUnit    = "/etc/systemd/system/" + caddyService
	caddyService = "caddy.service"
	caddyDropIn  = caddyUnit + ".d/ten.conf"
	// caddyMark begins the files that this package writes.
	caddyMark = "# Written by 'ten caddy"
)

//go:embed Caddyfile.tmpl
var caddyText string

//go:embed caddy.unit
var caddyUnitText string

// Caddy is a Caddy in front of a server of ten on the same machine.
type Caddy struct {
	Domain string // of the server
	Port   int    // of the server
	// Provider is the Caddy module of whoever holds the domain's DNS entries; "" if Caddy is to get a
	// certificate for each host.
	Provider string
	Services []string // whose instances share a certificate, with a Provider
}

// Validate refuses ports and providers that can't work.
func (c *Caddy) Validate() error {
	if c.Port == 80 || c.Port == 443 {
		return &api.FieldError{Field: "port", Got: strconv.Itoa(c.Port), Want: "a port for ten that Caddy does not serve itself: neither 80 nor 443"}
	}
	if c.Provider != "" && !regexp.MustCompile(`^[a-z0-9]+$`).MatchString(c.Provider) {
		return &api.FieldError{Field: "dns-provider", Got: c.Provider, Want: `the name of a module of github.com/caddy-dns, such as "cloudflare"`}
	}
	return nil
}

// Address returns the address at which Caddy reaches ten.
func (c *Caddy) Address() string { return fmt.Sprintf("127.0.0.1:%d", c.Port) }

// Wildcards returns the hosts that share certificates.
func (c *Caddy) Wildcards() string {
	hosts := []string{c.Domain, "*." + c.Domain}
	for _, name := range slices.Sorted(slices.Values(c.Services)) {
		hosts = append(hosts, "*."+name+"."+c.Domain)
	}
	return strings.Join(hosts, ", ")
}

// internalNames end host names for which no public authority issues certificates.
var internalNames = []string{"localhost", "local", "internal", "home.arpa", "lan", "test"}

// Internal reports whether only this machine or network knows the domain.
func (c *Caddy) Internal() bool {
	domain := strings.ToLower(strings.TrimSuffix(c.Domain, "."))
	return c.Provider == "" && slices.ContainsFunc(internalNames, func(name string) bool {
		return domain == name || strings.HasSuffix(domain, "."+name)
	})
}

// File returns the Caddyfile.
func (c *Caddy) File() string {
	var b strings.Builder
	if err := template.Must(template.New("").Parse(caddyText)).Execute(&b, c); err != nil {
		panic(err) // a mistake in this package
	}
	return b.String()
}

// Plan returns the steps that make Caddy check the file and then use it. With unit they also make
// the service that runs Caddy.
func (c *Caddy) Plan(m Machine, unit bool) []Step {
	check := Step{Do: Run, Command: []string{"caddy", "validate", "--adapter", "caddyfile", "--config", "-"}, Text: c.File()}
	if c.Provider != "" {
		check.Environment = caddyEnvironment
	}
	steps := []Step{check}
	if m.Caddyfile != "" && !m.BehindCaddy() {
		steps = append(steps, Step{Do: Copy, Path: caddyBefore, From: caddyfile})
	}
	if unit {
		steps = append(steps, Step{Do: Write, Path: caddyUnit, Text: caddyUnitText, Command: reload})
	} else if c.Provider != "" { // as ours has it
		steps = append(steps, Step{Do: Write, Path: caddyDropIn, Text: "[Service]\nEnvironmentFile=-" + caddyEnvironment + "\n", Command: reload})
	}
	return append(steps,
		Step{Do: Write, Path: caddyfile, Text: c.File(), Command: restartCaddy},
		systemctl("enable", caddyService, ""))
}

var restartCaddy = []string{"systemctl", "restart", caddyService}

// restoreCaddy does not wait: even if Caddy can't serve its former file, ten is to go.
var restoreCaddy = []string{"systemctl", "--no-block", "restart", caddyService}

// BehindCaddy reports whether Caddy uses a file of this package.
func (m Machine) BehindCaddy() bool { return strings.HasPrefix(m.Caddyfile, caddyMark) }

// withoutCaddy returns the steps that undo [Caddy.Plan].
func withoutCaddy(m Machine) (steps []Step) {
	switch {
	case !m.BehindCaddy():
	case m.CaddyBefore != "":
		steps = append(steps,
			Step{Do: Copy, Path: caddyfile, From: caddyBefore, Command: restoreCaddy},
			Step{Do: Remove, Path: caddyBefore})
	default:
		steps = append(steps, systemctl("disable --now", caddyService, "enable --now"), Step{Do: Remove, Path: caddyfile})
	}
	if m.CaddyDropIn {
		steps = append(steps, Step{Do: Remove, Path: caddyDropIn, Command: reload})
	}
	if strings.HasPrefix(m.CaddyUnit, caddyMark) {
		steps = append(steps, Step{Do: Remove, Path: caddyUnit, Command: reload})
	}
	return steps
}

// Installed returns an error that names what the Caddy of this machine lacks.
func (c *Caddy) Installed(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "caddy", "list-modules").Output()
	if err != nil {
		return fmt.Errorf("ask caddy for its modules: %w: install Caddy first, on Debian by 'apt install caddy'", err)
	}
	if c.Provider != "" && !slices.Contains(strings.Fields(string(out)), "dns.providers."+c.Provider) {
		return fmt.Errorf("this caddy lacks the module dns.providers.%s: 'caddy add-package github.com/caddy-dns/%[1]s' adds it", c.Provider)
	}
	return c.credentialed()
}
