package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/install"
)

// installFlags are those of `ten install`.
type installFlags struct {
	config, domain, provider string
	program                  string
	port                     int
	caddy, dryRun, noWait    bool
	tls                      config.Flags
}

func (a *app) installCommand() *cobra.Command {
	var o installFlags
	cmd := &cobra.Command{
		Use: "install", Short: "Install 'ten serve' as a service of this machine",
		Long: `Copies this binary to /usr/local/bin/ten and makes systemd run it. The command
writes a configuration if there is none. It replaces a running service without a
failed request, and no instance restarts. It undoes its changes if a step fails.

With --email the server serves HTTPS on port 443 and HTTP on port 80, and orders
its certificates. --caddy leaves that to Caddy instead.`,
		Example: "  sudo ten install --domain example.com --email ops@example.com\n  ten install --domain example.com --dry-run",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.Machine == nil {
				return fmt.Errorf("ten install needs Linux, this is %s", runtime.GOOS)
			}
			machine := a.hooks.Machine(cmd.Context())
			if machine.FromPackage() {
				return &hintError{err: errPackaged, hint: "edit " + machine.Config() + ", then run 'systemctl restart tenement'; its [settings.tls] adds HTTPS"}
			}
			steps, cfg, err := a.planInstall(cmd, o, machine)
			if err != nil {
				return err
			}
			if o.provider != "" && !o.caddy && o.tls.Email == "" {
				a.tell("warning", "--dns-provider has no effect without --email or --caddy")
			}
			if o.dryRun {
				return a.printSteps(steps)
			}
			if err := a.apply(cmd.Context(), "installing", machine, steps); err != nil {
				return err
			}
			if o.caddy && cfg.Open() {
				a.note("port %d is open to all, past Caddy: put http_bind = \"127.0.0.1\" below [settings] in %s, then 'systemctl restart tenement'", cfg.Port, cfg.File)
			}
			return a.printInstallation(cfg, o.caddy || machine.BehindCaddy())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.config, "config", "", "configuration `file` of the server, written if there is none (default: "+install.DefaultConfig+")")
	f.StringVar(&o.domain, "domain", "", "`domain` under which the services are reached; needed unless there is a configuration")
	f.IntVar(&o.port, "port", 8080, "HTTP port; 80 with --email")
	f.BoolVar(&o.caddy, "caddy", false, "put Caddy in front, which serves HTTPS: as 'ten caddy --install' does")
	o.addTLSFlags(cmd)
	f.StringVar(&o.program, "program", "", "`file` that this binary is copied to and runs from (default: "+install.Program+")")
	f.BoolVar(&o.noWait, "no-wait", false, "return at once, also when the server can't serve yet")
	f.BoolVar(&o.dryRun, "dry-run", false, "only print what would be done")
	must(cmd.MarkFlagFilename("config", "toml"))
	must(cmd.MarkFlagFilename("program"))
	return cmd
}

// planInstall checks what was asked for, and the configuration, before anything is changed.
func (a *app) planInstall(cmd *cobra.Command, o installFlags, machine install.Machine) ([]install.Step, *config.Config, error) {
	file, err := filepath.Abs(cmp.Or(o.config, machine.Config()))
	if err != nil {
		return nil, nil, fmt.Errorf("find configuration: %w", err)
	}
	cfg, sample, err := a.installedConfig(cmd, o, file)
	if err != nil {
		return nil, nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, nil, fmt.Errorf("find own program: %w", err)
	}
	scripts, err := completionScripts(cmd.Root())
	if err != nil {
		return nil, nil, err
	}
	steps, err := install.Plan(install.Options{
		Self: self, Program: o.program, NoWait: o.noWait, Config: file, Sample: sample, DataDir: cfg.DataDir, Completions: scripts,
	}, machine)
	if err != nil {
		return nil, nil, refused(cmd, err)
	}
	if !o.caddy {
		return steps, cfg, nil
	}
	if cfg.TLS.Enabled {
		return nil, nil, refused(cmd, fmt.Errorf("%s makes ten serve HTTPS itself: leave --caddy out, or remove [settings.tls] there", file))
	}
	front := install.Caddy{Domain: cfg.Domain, Port: cfg.Port, Provider: o.provider}
	for _, service := range cfg.Services {
		front.Services = append(front.Services, service.Name)
	}
	more, err := a.planCaddy(cmd, front, machine, !o.dryRun, false)
	return append(steps, more...), cfg, err
}

// installedConfig returns the configuration that the service will have, and the text of its file if
// there is none yet. A file that exists is left alone: flags that say something else are refused.
func (a *app) installedConfig(cmd *cobra.Command, o installFlags, file string) (cfg *config.Config, sample string, err error) {
	given, err := o.tlsFlags()
	if err != nil {
		return nil, "", refused(cmd, err)
	}
	given.Domain, given.DataDir, given.Port = o.domain, a.dataDir, givenInt(cmd, "port")
	if _, err := os.Stat(file); notThere(err) {
		if o.domain == "" {
			return nil, "", refused(cmd, fmt.Errorf("there is no %s yet: say --domain, and it is written", file))
		}
		if cfg, err = a.loadAsService(os.DevNull, given); err != nil {
			return nil, "", err
		}
		cfg.File = file
		settings := map[string]any{"domain": cfg.Domain, "port": cfg.Port, "data_dir": cfg.DataDir}
		if o.caddy {
			cfg.HTTPBind = "127.0.0.1" // visitors come by Caddy
			settings["http_bind"], settings["trusted_proxies"] = cfg.HTTPBind, []string{"127.0.0.1"}
		}
		if cfg.TLS.Enabled {
			settings["tls"] = tlsSettings(&cfg.TLS)
		}
		return cfg, string(config.Sample("", "", settings)), nil
	}
	if cfg, err = a.loadAsService(file, given); err != nil {
		return nil, "", err
	}
	written, err := a.loadAsService(file, config.Flags{})
	if err != nil {
		return nil, "", err
	}
	if err := checkWrittenTLS(cfg, written); err != nil {
		return nil, "", err
	}
	for _, setting := range []struct{ name, given, written string }{
		{"domain", cfg.Domain, written.Domain},
		{"port", strconv.Itoa(cfg.Port), strconv.Itoa(written.Port)},
		{"data_dir", cfg.DataDir, written.DataDir},
	} {
		if setting.given != setting.written {
			return nil, "", &hintError{
				err:  fmt.Errorf("%s exists and says %s = %s, not %s", file, setting.name, setting.written, setting.given),
				hint: "change it there, or leave the flag out",
			}
		}
	}
	return cfg, "", nil
}

// loadAsService returns the configuration of a server that a service manager starts: by root, and
// without this process's environment.
func (a *app) loadAsService(file string, flags config.Flags) (*config.Config, error) {
	return a.hooks.Load(config.Options{File: file, Flags: flags, Root: true})
}

// completionScripts returns the completion of the command line by shell.
func completionScripts(root *cobra.Command) (map[string]string, error) {
	out := map[string]string{}
	for shell, write := range map[string]func(*bytes.Buffer) error{
		"bash": func(b *bytes.Buffer) error { return root.GenBashCompletionV2(b, true) },
		"zsh":  func(b *bytes.Buffer) error { return root.GenZshCompletion(b) },
		"fish": func(b *bytes.Buffer) error { return root.GenFishCompletion(b, true) },
	} {
		var b bytes.Buffer
		if err := write(&b); err != nil {
			return nil, fmt.Errorf("write completion for %s: %w", shell, err)
		}
		out[shell] = b.String()
	}
	return out, nil
}

// apply carries out steps, unless the machine is not fit for them.
func (a *app) apply(ctx context.Context, what string, machine install.Machine, steps []install.Step) error {
	if err := machine.Ready(); err != nil {
		return err
	}
	err := a.wait(what, func() error { return a.hooks.Apply(ctx, steps) })
	if err != nil && ctx.Err() == nil {
		return &hintError{err: err, hint: "'journalctl -u tenement' may say more"}
	}
	return err
}

// printSteps prints what the steps would do, with the text of every file.
func (a *app) printSteps(steps []install.Step) error {
	if a.json {
		return printList(a, steps)
	}
	for i := range steps {
		s := &steps[i]
		text := ""
		switch {
		case s.Do != install.Write:
		case s.From != "":
			text = "    what '" + s.From + "' prints\n"
		default:
			text = "    " + strings.ReplaceAll(strings.TrimSuffix(s.Text, "\n"), "\n", "\n    ") + "\n"
			text = strings.ReplaceAll(text, "\n    \n", "\n\n")
		}
		if err := a.printf("%s\n%s", s, text); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printInstallation(cfg *config.Config, caddy bool) error {
	url := urlOf(cfg, "", "")
	if caddy {
		url = "https://" + cfg.Domain + "/"
	}
	if a.json {
		return a.printJSON(map[string]string{"url": url, "config": cfg.File, "data_dir": cfg.DataDir})
	}
	return a.printf(`ten is installed and serves %s
  config  %s; 'ten reload' reads it again
  data    %s
  token   'ten token-gen' makes one for the API and keeps it in %s
  log     journalctl -u tenement
%s`, url, cfg.File, cfg.DataDir, filepath.Join(cfg.DataDir, tokenName), tlsAdvice(cfg))
}

func (a *app) uninstallCommand() *cobra.Command {
	var purge, yes, dryRun bool
	cmd := &cobra.Command{
		Use: "uninstall", Short: "Stop and remove the service of this machine",
		Long: `Stops the service that 'ten install' made, with all its instances, and removes
the installed files. The configuration and the data stay, unless you add
--purge. If the server is part of a cluster, drain and remove it first: see 'ten
node'.`,
		Example: "  sudo ten uninstall\n  sudo ten uninstall --purge",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.Machine == nil {
				return fmt.Errorf("ten uninstall needs Linux, this is %s", runtime.GOOS)
			}
			machine := a.hooks.Machine(cmd.Context())
			if machine.FromPackage() {
				return &hintError{err: errPackaged, hint: "run 'apt remove tenement' or 'dnf remove tenement'; the data stay"}
			}
			place, dataDir, err := a.installed(machine.Config())
			if err != nil {
				return err
			}
			said, all := "ten is removed; its configuration and data are where they were", []string(nil)
			if purge {
				said, all = "ten is removed, with its configuration and data", []string{place, dataDir}
			}
			steps := install.Removal(machine, dataDir, all...)
			if dryRun {
				return a.printSteps(steps)
			}
			if purge {
				question := fmt.Sprintf("remove %s, with the data of all instances?", strings.Join(all, " and "))
				if err := a.confirm(cmd, question, yes); err != nil {
					return err
				}
			}
			if err := a.apply(cmd.Context(), "stopping the instances", machine, steps); err != nil || a.json {
				return err
			}
			return a.printf("%s\n", said)
		},
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "remove the configuration and the data of all instances too")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only print what would be done")
	return cmd
}

// installed returns the paths of the service's configuration and data.
func (a *app) installed(file string) (place, dataDir string, err error) {
	place = file
	if file == install.DefaultConfig {
		place = filepath.Dir(file)
	}
	if _, err := os.Stat(file); notThere(err) {
		file = os.DevNull
	}
	cfg, err := a.loadAsService(file, config.Flags{DataDir: a.dataDir})
	if err != nil {
		return "", "", &hintError{err: err, hint: "it names the data directory: mend it, or move it away and say --data-dir"}
	}
	return place, cfg.DataDir, nil
}
