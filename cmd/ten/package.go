package main

import (
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/server/install"
)

var errPackaged = errors.New("the package tenement manages the service of this machine")

// packageCommand holds the commands that tools/release and the packages' scripts run.
func (a *app) packageCommand() *cobra.Command {
	return group(&cobra.Command{Use: "package", Short: "Help to build and remove the .deb and .rpm", Hidden: true},
		&cobra.Command{
			Use: "files DATE", Short: "Print unit, configuration, completions and man pages as JSON",
			Example: "  ten package files 2026-01-02", Args: between(1, 1), RunE: a.printPackageFiles,
		},
		&cobra.Command{
			Use: "stop", Short: "Disable the package's service and end its programs",
			Example: "  ten package stop", Args: between(0, 0), RunE: a.stopPackage,
		})
}

// printPackageFiles prints the text of each file by its name.
func (a *app) printPackageFiles(cmd *cobra.Command, args []string) error {
	date, err := time.Parse(time.DateOnly, args[0])
	if err != nil {
		return refused(cmd, err)
	}
	scripts, err := completionScripts(cmd.Root())
	if err != nil {
		return err
	}
	files := install.PackageFiles()
	for shell, text := range scripts {
		files["completions/ten."+shell] = text
	}
	for _, c := range documented(cmd.Root()) {
		files["man/"+pageName(c)+".1"] = manPage(c, date)
	}
	return a.printJSON(files)
}

// stopPackage leaves a service of 'ten install' alone: that one does not need the package.
func (a *app) stopPackage(cmd *cobra.Command, _ []string) error {
	if a.hooks.Machine == nil {
		return errors.New("ten package stop needs Linux")
	}
	machine := a.hooks.Machine(cmd.Context())
	if !machine.FromPackage() {
		return nil
	}
	_, dataDir, err := a.installed(machine.Config())
	if err != nil { // a mistake in the file must not prevent the removal
		if _, dataDir, err = a.installed(os.DevNull); err != nil {
			return err
		}
	}
	return a.apply(cmd.Context(), "stopping the instances", machine, install.Stop(machine, dataDir))
}
