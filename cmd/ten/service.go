package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
)

func (a *app) serviceCommand() *cobra.Command {
	list := lists(a, &cobra.Command{
		Use: "list", Short: "List the services", Example: "  ten service list",
	}, "services", explainedServices, "no services; declare one in tenement.toml or with 'ten service apply'", serviceTable)
	get := &cobra.Command{
		Use: "get NAME", Short: "Print a service as JSON, as 'apply' takes it", Args: between(1, 1),
		Long: `Prints a service as JSON, in the form that 'apply' takes. The values of secret
variables are left out, and 'apply' keeps them.`,
		Example:           "  ten service get notes",
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := fetchWith(cmd.Context(), a, "asking for the service", answerTime, (*client.Client).Service, args[0])
			if err != nil {
				return err
			}
			return a.printJSON(s)
		},
	}
	return group(&cobra.Command{Use: "service", Short: "List, declare and remove services"},
		list, get, a.serviceApplyCommand(), a.serviceDeleteCommand())
}

func (a *app) serviceApplyCommand() *cobra.Command {
	var noWait bool
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Create or change services from a JSON file",
		Long: `Creates or changes the services in a file. The file holds one JSON object or a
list of them; - reads standard input. A service with a revision, as 'get' prints
it, is changed only if that revision is still current.

A new program, environment or limit is rolled out as with 'ten deploy'. The
command waits for the outcome, and exits with 8 if the new revision fails.`,
		Example: "  ten service get notes > notes.json\n  ten service apply notes.json",
		Args:    between(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			services, err := a.readServices(args[0])
			if err != nil {
				return refused(cmd, err)
			}
			var rolling []*api.Service
			for _, s := range services {
				var ifMatch *uint64
				if s.Revision > 0 {
					ifMatch = &s.Revision
				}
				out, err := fetch(cmd.Context(), a, "applying "+s.Name, answerTime, func(c *client.Client, ctx context.Context) (*api.Service, error) {
					return c.PutService(ctx, s, ifMatch)
				})
				if err != nil {
					return err
				}
				if err := a.printResult(out, "%s has revision %d", out.Name, out.Revision); err != nil {
					return err
				}
				if out.Rollout != nil && !noWait {
					rolling = append(rolling, out)
				}
			}
			for _, s := range rolling {
				_, failure := a.awaitRollout(cmd.Context(), s, patience{})
				err = errors.Join(err, failure)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return at once")
	return cmd
}

func (a *app) serviceDeleteCommand() *cobra.Command {
	var revision uint64
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"}, Short: "Remove a service and stop and remove its instances", Args: between(1, 1),
		Long: `Removes a service that 'apply' or the API made, and stops and removes its
instances. To remove a service of tenement.toml, take it out of the file and run
'ten reload'.

` + dataStay,
		Example:           "  ten service delete notes",
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			var ifMatch *uint64
			if revision > 0 {
				ifMatch = &revision
			}
			var staying []string
			err := a.call(cmd.Context(), "removing "+args[0], answerTime, func(ctx context.Context, c *client.Client) error {
				staying = storing(ctx, c, args[0], func(*api.Instance) bool { return true })
				return c.DeleteService(ctx, args[0], ifMatch)
			})
			if err != nil {
				return err
			}
			a.noteStaying(staying, "ten storage gc "+args[0])
			return a.printResult(nil, "%s is removed", args[0])
		},
	}
	cmd.Flags().Uint64Var(&revision, "revision", 0, "only if this is its current `revision`")
	return cmd
}

// maxServices bounds what apply reads.
const maxServices = 64 << 20

// readServices reads one service or a list of them. An unknown field is an error.
func (a *app) readServices(path string) ([]*api.Service, error) {
	in := a.stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("read services: %w", err)
		}
		defer func() { _ = f.Close() }() // only read
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, maxServices))
	if err != nil {
		return nil, fmt.Errorf("read services: %w", err)
	}
	b = bytes.TrimSpace([]byte(typed.Decode(b)))
	if len(b) > 0 && b[0] == '{' {
		b = append(append([]byte{'['}, b...), ']')
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	var services []*api.Service
	if err := dec.Decode(&services); err != nil {
		if strings.HasSuffix(path, ".toml") {
			err = errors.New("want JSON; 'ten reload' has the server read its tenement.toml again")
		}
		return nil, fmt.Errorf("read services from %s: %w", path, err)
	}
	if dec.More() {
		return nil, fmt.Errorf("read services from %s: more follows after the first value; put several into one list", path)
	}
	for i, s := range services {
		if s == nil || !api.ValidName(s.Name) {
			return nil, fmt.Errorf("read services from %s: entry %d has no valid name", path, i)
		}
	}
	return services, nil
}

// shellWord quotes a word for a shell, and for the command in tenement.toml.
func shellWord(s string) string {
	if s != "" && !strings.ContainsAny(s, " \t\n'\"\\$`|&;<>()*?[]#~!") {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// commandLine returns a service's command and arguments. What its image supplies is "…".
func commandLine(s *api.Service) string {
	line := "…"
	if s.Command != "" {
		line = shellWord(s.Command)
	} else if len(s.Args) == 0 {
		return ""
	}
	for _, arg := range s.Args {
		line += " " + shellWord(arg)
	}
	return line
}

func serviceTable(services []*api.Service) *table {
	t := &table{columns: []column{
		{title: "SERVICE", min: 12},
		{title: "ISOLATION", drop: 2},
		{title: "IDLE", right: true, drop: 3},
		{title: "SOURCE", drop: 4},
		{title: "REVISION", right: true, drop: 5},
		{title: "NETWORK", drop: 3, optional: true},
		{title: "INTERNAL", drop: 2, optional: true},
		{title: "LISTEN", right: true, drop: 2, optional: true},
		{title: "IMAGE", min: 16, optional: true},
		{title: "COMMAND", min: 10, drop: 1},
		{title: "ROLLOUT", min: 20, optional: true},
	}}
	for _, s := range services {
		idle := "never"
		if s.IdleTimeout > 0 {
			idle = s.IdleTimeout.String()
		}
		rollout, listen, image := "", "", s.Image
		if name, digest, pinned := strings.Cut(image, api.DigestPrefix); pinned {
			image = name + api.ShortDigest(api.DigestPrefix+digest)
		}
		internal := ""
		if s.Internal {
			internal = "yes"
		}
		if s.Listen != 0 {
			listen = fmt.Sprint(s.Listen)
		}
		if s.Rollout != nil {
			rollout = rolloutText(s)
		}
		t.rows = append(t.rows, []string{
			s.Name, string(s.Isolation), idle, string(s.Source), fmt.Sprint(s.Revision), string(s.Network), internal, listen, image, commandLine(s), rollout,
		})
	}
	return t
}
