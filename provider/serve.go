package provider

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6/tf6server"

	"github.com/tenement-fleet/tenement/provider/functions"
)

// Address is the provider's name in the registry that every server is.
const Address = "registry.terraform.io/tenement/ten"

// Terraform starts every provider with this variable and value in its environment.
const (
	cookieName  = "TF_PLUGIN_MAGIC_COOKIE"
	cookieValue = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2"
)

// Started reports whether a program with these arguments and this environment is to be the
// provider: its name is terraform-provider-ten…, or Terraform has started it.
func Started(args []string, getenv func(string) string) bool {
	if getenv(cookieName) == cookieValue {
		return true
	}
	return len(args) > 0 && strings.HasPrefix(filepath.Base(args[0]), "terraform-provider-ten")
}

// Main runs the provider until Terraform ends, and returns the exit code. Its flags are for
// developers: -debug serves a provider that Terraform attaches to.
func Main(version string, parse functions.ParseFile) int {
	return Serve(&Provider{Version: version, ParseFile: parse})
}

// Serve is [Main] for a provider that the program has put together.
func Serve(p *Provider) int {
	quiet(os.Getenv, os.Setenv)
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(moreGarbage)
	}
	flags := flag.NewFlagSet("terraform-provider-ten", flag.ContinueOnError)
	debugged := flags.Bool("debug", false, "serve for a debugger, and print what to set in Terraform's environment")
	if flags.Parse(os.Args[1:]) != nil {
		return 2
	}
	var opts []tf6server.ServeOpt
	if *debugged {
		opts = append(opts, tf6server.WithManagedDebug())
	} else {
		outlast(os.Getppid())
	}
	err := tf6server.Serve(Address, func() tfprotov6.ProviderServer { return NewServer(p) }, opts...)
	if err != nil {
		fmt.Fprintln(os.Stderr, "terraform-provider-ten:", err)
		return 1
	}
	return 0
}

// outlast keeps SIGTERM from ending the provider before Terraform ends. Whoever cancels a job often
// sends SIGTERM to its whole process group. Terraform then ends in order, and needs the answers of
// the changes that are under way: without them its state lacks these objects.
func outlast(terraform int) {
	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM)
	go func() {
		<-term
		for os.Getppid() == terraform {
			time.Sleep(100 * time.Millisecond)
		}
		os.Exit(1)
	}()
}

// moreGarbage is the provider's GOGC. A provider lives for seconds and makes much garbage: this
// saves a fourth of its CPU time and costs some 80 MB.
const moreGarbage = 400

// quiet turns off the framework's log unless somebody has asked for a log. By default the framework
// logs its every step, and Terraform reads that only to drop it: a fifth of the CPU time of a plan.
func quiet(getenv func(string) string, setenv func(name, value string) error) {
	steps := []string{"TF_LOG_SDK", "TF_LOG_SDK_PROTO", "TF_LOG_SDK_FRAMEWORK"}
	for _, name := range append([]string{"TF_LOG", "TF_LOG_PROVIDER"}, steps...) {
		if getenv(name) != "" {
			return
		}
	}
	for _, name := range steps {
		_ = setenv(name, "OFF") // at worst it is slower
	}
}
