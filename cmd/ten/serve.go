package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/build"
	"github.com/tenement-fleet/tenement/internal/licenses"
	"github.com/tenement-fleet/tenement/server/config"
)

func (a *app) serveCommand() *cobra.Command {
	var options func() config.Options
	cmd := &cobra.Command{
		Use: "serve", Short: "Run the server",
		Long: `Runs the server with the services of tenement.toml. Ctrl-C stops the server and
its instances. SIGTERM leaves the instances running for the next 'ten serve'.

Flags win over variables, which win over the file. The default file is the first
that exists of ./tenement.toml, ~/.config/tenement/tenement.toml and
/etc/tenement/tenement.toml.`,
		Example: "  ten serve\n  ten serve --config /etc/tenement/tenement.toml --port 80 --domain example.com\n" +
			"  sudo ten serve --tls --domain example.com --email ops@example.com",
		Args: between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.Serve == nil {
				return fmt.Errorf("ten serve needs Linux, this is %s; the other commands work here with --server", runtime.GOOS)
			}
			var tell func(*config.Config)
			if a.screen.out {
				tell = func(c *config.Config) { a.guide(c, os.Args[0]) }
			}
			if err := a.hooks.Serve(cmd.Context(), options(), tell); err != nil {
				return &hintError{err: err} // without a hint for clients: the error names the cure
			}
			return nil
		},
	}
	options = a.serveFlags(cmd)
	return cmd
}

func (a *app) configCommand() *cobra.Command {
	var options func() config.Options
	cmd := &cobra.Command{
		Use: "config", Short: "Print the configuration that 'ten serve' would run with",
		Long: `Checks tenement.toml, the environment and the flags as 'ten serve' does. It
prints the result as a tenement.toml with every default spelled out.`,
		Example: "  ten config\n  ten config --config notes.toml --json | jq .services",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.Load == nil {
				return fmt.Errorf("ten config needs Linux, this is %s", runtime.GOOS)
			}
			cfg, err := a.hooks.Load(options())
			if err != nil {
				return err
			}
			return a.printConfig(cfg.Redacted())
		},
	}
	options = a.serveFlags(cmd)
	return cmd
}

func (a *app) printConfig(cfg *config.Config) error {
	if a.json {
		return a.printJSON(cfg)
	}
	head := ""
	if cfg.File != "" {
		head = "# " + cfg.File + "\n"
	}
	for i := range cfg.Missing {
		head += "# missing here: " + cfg.Missing[i].Error() + "\n"
	}
	return a.printf("%s%s", head, cfg.Render())
}

func (a *app) upgradeCommand() *cobra.Command {
	var binary string
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Replace the server's binary without a failed request",
		Long: `Makes the server on this machine hand its listeners to a new process and end. No
instance is restarted and no request fails. First put the new binary at the path
that the server was started from, or name it with --binary.`,
		Example: "  install -m 755 ten /usr/local/bin/ten && ten upgrade\n  ten upgrade --binary ./bin/ten",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var req api.UpgradeRequest
			if binary != "" {
				path, err := filepath.Abs(binary)
				if err != nil {
					return fmt.Errorf("find binary: %w", err)
				}
				if _, err := os.Stat(path); err != nil {
					return refused(cmd, fmt.Errorf("find binary: %w", err))
				}
				req.Path = path
			}
			a.aged = true // the answer comes from the old server, which has no leader any more
			out, err := fetchWith(cmd.Context(), a, "waiting until the new process serves", waitTime, (*client.Client).Upgrade, req)
			switch {
			case err != nil:
				return err
			case a.json:
				return a.printJSON(out)
			case out.Version == "":
				return a.printf("process %d serves now\n", out.PID)
			default:
				return a.printf("process %d, version %s, serves now\n", out.PID, cleanText(out.Version))
			}
		},
	}
	cmd.Flags().StringVar(&binary, "binary", "", "`path` of the new binary, on the server's machine")
	must(cmd.MarkFlagFilename("binary"))
	return cmd
}

func (a *app) licensesCommand() *cobra.Command {
	return &cobra.Command{
		Use: "licenses", Short: "Print the licences of ten and its libraries", Args: between(0, 0),
		Example: "  ten licenses > LICENSES.txt",
		RunE: func(*cobra.Command, []string) error {
			if a.json {
				return a.printJSON(map[string]string{"text": licenses.Text})
			}
			return a.printf("%s", licenses.Text)
		},
	}
}

// versions is what `ten version` prints.
type versions struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	System  string `json:"system"`
	Server  string `json:"server,omitempty"` // the version of the server, if one answers
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this binary and of the server", Args: between(0, 0),
		Example: "  ten version --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := versions{Version: version, Commit: build.Commit(), Go: runtime.Version(), System: runtime.GOOS + "/" + runtime.GOARCH}
			a.ask(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				n, err := c.Node(ctx)
				if err == nil {
					v.Server = n.Version
				}
				return err
			})
			if a.json {
				return a.printJSON(v)
			}
			of := strings.TrimPrefix(v.Commit+", "+v.Go, ", ")
			if err := a.printf("ten %s (%s, %s)\n", v.Version, of, v.System); err != nil || v.Server == "" {
				return err
			}
			return a.printf("server %s\n", cleanText(v.Server))
		},
	}
}
