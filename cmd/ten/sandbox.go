package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

// installedSandbox is what `ten sandbox install` prints.
type installedSandbox struct {
	File string `json:"file"`
}

func (a *app) sandboxCommand() *cobra.Command {
	return group(&cobra.Command{
		Use: "sandbox", Short: `Install what isolation = "sandbox" needs on this machine`,
		Long: `Services with isolation = "sandbox" run under gVisor, a kernel in user space. 'ten doctor'
tells whether it is there and works.`,
	}, a.sandboxInstallCommand())
}

func (a *app) sandboxInstallCommand() *cobra.Command {
	return &cobra.Command{
		Use: "install", Short: "Build and install runsc, gVisor's runtime",
		Long: `Builds and tests the version of gVisor's runsc that this ten was tested with.
The build needs Go, a few minutes, 2 GB of disk and a connection to Go's module
proxy. An existing runsc is only tested. Run the command as root. A running
server needs no restart.

Without Go, put a runsc into the server's PATH:
https://gvisor.dev/docs/user_guide/install`,
		Example: "  ten sandbox install",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.InstallSandbox == nil {
				return fmt.Errorf("%s needs Linux", cmd.CommandPath())
			}
			var out installedSandbox
			err := a.wait("building runsc", func() (err error) {
				out.File, err = a.hooks.InstallSandbox(cmd.Context(), a.remark)
				return err
			})
			if err != nil {
				return err
			}
			return a.printResult(out, "%s works: services may have isolation = \"sandbox\".", out.File)
		},
	}
}
