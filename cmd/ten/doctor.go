package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

func (a *app) doctorCommand() *cobra.Command {
	port := 8080
	o := surroundings("")
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check this machine for 'ten serve'",
		Long: `Checks the features of this machine that 'ten serve' can use, and says how to
get the missing ones. Run it as the user that will run the server. It exits with
1 only if a required feature is missing.

Where the configuration or --tls enables HTTPS, it checks both ports. It also
looks up whether the domain and the names below it lead to this machine.`,
		Example: "  ten doctor\n  ten doctor --port 80 --data-dir /srv/ten\n  ten doctor --tls --domain example.com",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list []api.Capability
			_ = a.wait("looking at this machine", func() error { // what fails is part of the list
				o.Flags.DataDir, o.Flags.Port = a.dataDir, givenInt(cmd, "port")
				list = a.examine(cmd.Context(), port, o)
				return nil
			})
			var err error
			if a.json {
				err = printList(a, list)
			} else {
				err = a.printCapabilities(list)
			}
			for _, c := range list {
				if !c.OK && c.Required && err == nil {
					err = errUnwell
				}
			}
			return err
		},
	}
	cmd.Flags().IntVar(&port, "port", port, "HTTP port to check; with HTTPS the default is the configuration's")
	cmd.Flags().StringVar(&o.File, "config", "", "configuration `file` (default: that of 'ten serve')")
	cmd.Flags().BoolVar(&o.Flags.TLS, "tls", false, "check for HTTPS, as for 'ten serve --tls'")
	cmd.Flags().StringVar(&o.Flags.Domain, "domain", "", "with HTTPS: `domain` to look up (default: the configuration's)")
	must(cmd.MarkFlagFilename("config", "toml"))
	return cmd
}

// examine returns everything that doctor prints.
func (a *app) examine(ctx context.Context, port int, o config.Options) []api.Capability {
	tls, err := a.configWithTLS(o)
	list := a.examineMachine(ctx, port, tls)
	if err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n")
		list = append(list, needed(lacking("configuration", "'ten config' names every mistake; until they are mended, nothing is checked for HTTPS", "%s", first)))
	}
	if a.hooks.Capabilities != nil {
		dir, _ := a.dataDirectory() // examineMachine reports its error
		list = append(list, a.hooks.Capabilities(ctx, dir)...)
	}
	if a.hooks.PrivateNetworks != nil {
		cfg, _ := a.hooks.Load(o) // its error is in the list
		list = append(list, a.hooks.PrivateNetworks(ctx, cfg)...)
	}
	return list
}

// configWithTLS returns the configuration of 'ten serve' if it enables HTTPS, else nil.
func (a *app) configWithTLS(o config.Options) (*config.Config, error) {
	if a.hooks.Load == nil {
		return nil, nil
	}
	cfg, err := a.hooks.Load(o)
	if err != nil || !cfg.TLS.Enabled {
		return nil, err
	}
	return cfg, nil
}

func (a *app) printCapabilities(list []api.Capability) error {
	t := &table{columns: []column{
		{title: "", color: markStyle}, {title: "WHAT", min: 12}, {title: "FOUND", min: 12},
	}}
	bad := 0
	for _, c := range list {
		mark := "ok"
		switch {
		case !c.OK && c.Required:
			mark = "needed"
			bad++
		case !c.OK:
			mark = "no"
		}
		t.rows = append(t.rows, []string{mark, c.Name, c.Detail})
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	if err := a.printFixes(list); err != nil {
		return err
	}
	if bad > 0 {
		return a.printf("\n'ten serve' would not work here.\n")
	}
	return a.printf("\n'ten serve' works here.\n")
}

// printFixes says how to get what is missing, and each cure once.
func (a *app) printFixes(list []api.Capability) error {
	names := map[string][]string{}
	var fixes []string
	for _, c := range list {
		if c.OK || c.Fix == "" {
			continue
		}
		if names[c.Fix] == nil {
			fixes = append(fixes, c.Fix)
		}
		names[c.Fix] = append(names[c.Fix], c.Name)
	}
	for i, fix := range fixes {
		head := ""
		if i == 0 {
			head = "\nTo have the rest:\n"
		}
		text := cleanText(strings.Join(names[fix], ", ") + ": " + fix)
		if err := a.printf("%s%s\n", head, wrap(text, a.tableWidth(), "  ", "      ")); err != nil {
			return err
		}
	}
	return nil
}

func markStyle(mark string) string {
	return map[string]string{"ok": styleGreen, "no": styleYellow, "needed": styleRed}[mark]
}

// found makes a capability that the machine has, lacking one that it lacks.
func found(name, detail string, args ...any) api.Capability {
	return api.Capability{Name: name, OK: true, Detail: fmt.Sprintf(detail, args...)}
}

func lacking(name, fix, detail string, args ...any) api.Capability {
	return api.Capability{Name: name, Detail: fmt.Sprintf(detail, args...), Fix: fix}
}

// needed marks a capability as one that 'ten serve' can't do without.
func needed(c api.Capability) api.Capability {
	c.Required = true
	return c
}
