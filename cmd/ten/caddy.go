package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/server/install"
)

func (a *app) caddyCommand() *cobra.Command {
	front := install.Caddy{Port: 8080}
	var output string
	var use, unit bool
	cmd := &cobra.Command{
		Use: "caddy", Short: "Configure Caddy to serve HTTPS in front of ten",
		Long: `Prints a Caddyfile for the domain, its services, their instances and the hosts
of routes. Each host that ten knows gets a certificate at its first request.

Certificate authorities limit the certificates that a domain gets in a week. Use
--dns-provider if you have more than a few dozen instances: the instances of a
service then share one certificate. Caddy needs a module for this, which the
file names.`,
		Example: "  ten caddy --domain example.com\n  sudo ten caddy --domain example.com --dns-provider cloudflare --install",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if front.Domain == "" {
				return refused(cmd, errors.New("missing --domain"))
			}
			if front.Provider != "" {
				front.Services = a.publicServices(cmd.Context())
			}
			if !use && !unit {
				return a.writeCaddyfile(cmd, front, output)
			}
			if a.hooks.Machine == nil {
				return errors.New("ten caddy --install needs Linux; without it the file is printed")
			}
			machine := a.hooks.Machine(cmd.Context())
			steps, err := a.planCaddy(cmd, front, machine, true, unit)
			if err != nil {
				return err
			}
			if err := a.apply(cmd.Context(), "starting Caddy", machine, steps); err != nil || a.json {
				return err
			}
			return a.printf("Caddy serves https://%s\n", cleanText(front.Domain))
		},
	}
	f := cmd.Flags()
	f.StringVar(&front.Domain, "domain", "", "`domain` of the server")
	f.IntVar(&front.Port, "port", front.Port, "HTTP port of the server")
	f.StringVar(&front.Provider, "dns-provider", "", "`name` of the domain's DNS provider, for wildcard certificates")
	f.StringVar(&output, "output", "", "`file` to write instead of printing")
	f.BoolVar(&use, "install", false, "check the file and make this machine's Caddy use it")
	f.BoolVar(&unit, "systemd", false, "like --install, and also write a systemd unit for Caddy")
	must(cmd.MarkFlagFilename("output"))
	return cmd
}

// publicServices returns the names of the services that have default hosts.
func (a *app) publicServices(ctx context.Context) []string {
	list := func(c *client.Client, ctx context.Context) ([]*api.Service, error) {
		all, err := c.Services(ctx)
		return slices.DeleteFunc(all, func(s *api.Service) bool { return s.Internal }), err
	}
	return named(ctx, a, list, func(s *api.Service) string { return s.Name })
}

func (a *app) writeCaddyfile(cmd *cobra.Command, front install.Caddy, output string) error {
	if err := front.Validate(); err != nil {
		return refused(cmd, err)
	}
	if output == "" {
		return a.printf("%s", front.File())
	}
	path, err := filepath.Abs(output)
	if err != nil {
		return fmt.Errorf("write Caddyfile: %w", err)
	}
	if err := durable.WriteFile(path, []byte(front.File()), 0o644); err != nil {
		return fmt.Errorf("write Caddyfile: %w", err)
	}
	return a.printf("wrote %s\n", output)
}

// planCaddy returns the steps that put Caddy in front. If they are to be carried out, this machine's
// Caddy must be able to.
func (a *app) planCaddy(cmd *cobra.Command, front install.Caddy, machine install.Machine, inEarnest, unit bool) ([]install.Step, error) {
	if err := front.Validate(); err != nil {
		return nil, refused(cmd, err)
	}
	if inEarnest {
		if err := front.Installed(cmd.Context()); err != nil {
			return nil, err
		}
	}
	return front.Plan(machine, unit), nil
}
