package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/server/registry"
)

// providerHost is where a source address without a host points to.
const providerHost = "registry.terraform.io"

// installed is what `ten provider install` prints.
type installed struct {
	File    string `json:"file"`
	Source  string `json:"source"`
	Version string `json:"version"`
	// Config holds the lines that Terraform's configuration file needs; "" when it needs none.
	Config string `json:"config,omitempty"`
}

func (a *app) providerCommand() *cobra.Command {
	return group(&cobra.Command{
		Use: "provider", Short: "Install the Terraform provider on this machine",
		Long: `This binary is also the Terraform provider. A cluster with a TLS port serves the
provider to Terraform. Use 'ten provider install' on machines that reach no such
cluster.`,
	}, a.providerInstallCommand())
}

func (a *app) providerInstallCommand() *cobra.Command {
	var dir, host string
	cmd := &cobra.Command{
		Use: "install", Short: "Put this binary where Terraform finds it as its provider",
		Long: `Writes this binary as a package into a file system mirror, and replaces an
existing package. The default is the directory that Terraform searches. With
--dir the command also prints the lines for Terraform's configuration file.`,
		Example: "  ten provider install\n  ten provider install --dir /srv/terraform --host ten.example.com",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if strings.ContainsAny(host, `/\ `) || host == "" || host == "." || host == ".." {
				return refused(cmd, fmt.Errorf("host %q is no host name", host))
			}
			implied := dir == ""
			if implied {
				var err error
				if dir, err = a.impliedMirror(); err != nil {
					return err
				}
			}
			dir, err := filepath.Abs(dir)
			if err != nil {
				return fmt.Errorf("find directory: %w", err)
			}
			out, err := installProvider(dir, host)
			if err != nil {
				return err
			}
			if !implied {
				out.Config = mirrorConfig(dir, out.Source)
			}
			if a.json {
				return a.printJSON(out)
			}
			return a.printInstalled(out)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "`directory` of the mirror (default: where Terraform looks by itself)")
	cmd.Flags().StringVar(&host, "host", providerHost, "`host` in the provider's source address")
	must(cmd.MarkFlagDirname("dir"))
	return cmd
}

// impliedMirror returns the directory in which Terraform looks without being told.
func (a *app) impliedMirror() (string, error) {
	variable, below := "HOME", ".terraform.d"
	if runtime.GOOS == "windows" {
		variable, below = "APPDATA", "terraform.d"
	}
	dir := a.getenv(variable)
	if dir == "" {
		return "", fmt.Errorf("find Terraform's directory: %s is not set: name one with --dir", variable)
	}
	return filepath.Join(dir, below, "plugins"), nil
}

// installProvider writes this program's package into a mirror, whole or not at all.
func installProvider(dir, host string) (*installed, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find own program: %w", err)
	}
	program, err := os.Open(self)
	if err != nil {
		return nil, fmt.Errorf("read own program: %w", err)
	}
	defer program.Close() //nolint:errcheck // was only read
	out := &installed{Source: host + "/tenement/ten", Version: registry.Version(version)}
	if host == providerHost {
		out.Source = "tenement/ten"
	}
	place := filepath.Join(dir, host, "tenement", "ten")
	out.File = filepath.Join(place, registry.PackageName(out.Version, runtime.GOOS, runtime.GOARCH))
	if err := os.MkdirAll(place, 0o755); err != nil { //nolint:gosec // holds no secret, and others may use it
		return nil, fmt.Errorf("write package: %w", err)
	}
	if err := durable.Write(out.File, 0o644, func(w io.Writer) error { return registry.Pack(w, program, out.Version, runtime.GOOS) }); err != nil {
		return nil, fmt.Errorf("write package: %w", err)
	}
	return out, nil
}

// mirrorConfig returns the lines that make Terraform take this provider from a mirror, and all
// others from where it took them before.
func mirrorConfig(dir, source string) string {
	return fmt.Sprintf(`provider_installation {
  filesystem_mirror {
    path    = %q
    include = [%q]
  }
  direct {
    exclude = [%[2]q]
  }
}
`, filepath.ToSlash(dir), source)
}

func (a *app) printInstalled(out *installed) error {
	if err := a.printf("wrote %s\n", out.File); err != nil {
		return err
	}
	if out.Config != "" {
		where := "~/.terraformrc"
		if runtime.GOOS == "windows" {
			where = `%APPDATA%\terraform.rc`
		}
		if err := a.printf("\nin %s:\n\n%s\n", where, out.Config); err != nil {
			return err
		}
	} else if err := a.printf("Terraform finds it there by itself\n\n"); err != nil {
		return err
	}
	return a.printf(`in your configuration:

terraform {
  required_providers {
    ten = {
      source  = %q
      version = %q
    }
  }
}
`, out.Source, out.Version)
}
