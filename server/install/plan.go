package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// The places of a service.
const (
	DefaultConfig = "/etc/tenement/tenement.toml"
	Program       = "/usr/local/bin/ten"

	library  = "/usr/local/lib/tenement" // where 'ten sandbox install' puts what it gets
	service  = "tenement.service"
	unitFile = "/etc/systemd/system/" + service
	// former is the service that the user-data of earlier versions made. It is an alias of service.
	former     = "ten.service"
	formerFile = "/etc/systemd/system/" + former
	// stopping is a directory for a drop-in by which stopping the service also stops its programs.
	stopping = "/run/systemd/system/" + service + ".d"
	group    = "/sys/fs/cgroup/system.slice/" + service
)

// completions are the files in which the shells look for completions that are no part of the system.
var completions = []struct{ shell, path string }{
	{"bash", "/usr/local/share/bash-completion/completions/ten"},
	{"zsh", "/usr/local/share/zsh/site-functions/_ten"},
	{"fish", "/usr/local/share/fish/vendor_completions.d/ten.fish"},
}

var reload = []string{"systemctl", "daemon-reload"}

// Machine is the state of a machine, on which plans depend.
type Machine struct {
	Root    bool
	Systemd bool // runs the machine
	Running bool // the service runs
	Package bool // the .deb or .rpm is installed

	// The texts of files; "" if there is no such file.
	Unit        string
	Former      string // the unit of earlier user-data, or whatever has its name
	Caddyfile   string
	CaddyBefore string // the Caddyfile before ours
	CaddyUnit   string
	CaddyDropIn bool // ours, for the unit of Caddy's own package
}

// Look returns the state of this machine.
func Look(ctx context.Context) Machine {
	m := Machine{Root: os.Geteuid() == 0}
	_, err := os.Stat("/run/systemd/system") // as sd_booted(3) does
	m.Systemd = err == nil
	m.Running = m.Systemd && exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", service).Run() == nil
	for path, text := range map[string]*string{
		unitFile: &m.Unit, caddyfile: &m.Caddyfile, caddyBefore: &m.CaddyBefore, caddyUnit: &m.CaddyUnit,
	} {
		b, _ := os.ReadFile(path) // all may read them
		*text = string(b)
	}
	_, err = os.Stat(packageUnit)
	m.Package = err == nil
	_, err = os.Stat(caddyDropIn)
	m.CaddyDropIn = err == nil
	if _, err := os.Readlink(formerFile); err != nil {
		b, _ := os.ReadFile(formerFile)
		m.Former = string(b)
	}
	return m
}

// Ready returns an error if the machine can't carry out any plan of this package.
func (m Machine) Ready() error {
	switch {
	case !m.Systemd:
		return errors.New("systemd does not run this machine: have what does start 'ten serve'; --dry-run shows the rest that is to be done")
	case !m.Root:
		return errors.New("only root can change the system's services: use sudo, or --dry-run to see what it would do")
	default:
		return nil
	}
}

// Config returns the configuration of the installed service, else the default.
func (m Machine) Config() string {
	return cmp.Or(configOf(m.Unit), configOfFormer(m.Former), DefaultConfig)
}

// Options describe an installation.
type Options struct {
	Self        string            // the program to install
	Program     string            // where it is put; "": [Program]
	NoWait      bool              // until it serves
	Config      string            // the server's configuration, absolute
	Sample      string            // is written there; "" when there is one
	DataDir     string            // that the configuration names
	Completions map[string]string // by shell
}

// Plan returns the steps that install or update the service. A running server hands over to the new
// one, so that no program restarts.
func Plan(o Options, m Machine) ([]Step, error) {
	o.Program = cmp.Or(o.Program, Program)
	if err := errors.Join(checkPath("configuration", o.Config), checkPath("program", o.Program)); err != nil {
		return nil, err
	}
	var steps []Step
	if o.Sample != "" {
		steps = append(steps, Step{Do: Write, Path: o.Config, Text: o.Sample})
	}
	steps = append(steps, Step{Do: Directory, Path: o.DataDir})
	if o.Self != o.Program {
		steps = append(steps, Step{Do: Copy, Path: o.Program, From: o.Self, Mode: 0o755})
	}
	for _, c := range completions {
		steps = append(steps, Step{Do: Write, Path: c.path, Text: o.Completions[c.shell], From: "ten completion " + c.shell})
	}
	if configOfFormer(m.Former) != "" { // its programs run on
		steps = append(steps, systemctl("disable --now", former, "enable --now"), Step{Do: Remove, Path: formerFile, Command: reload})
	}
	text := unitFor(o.Program, o.Config)
	if m.Former != "" && configOfFormer(m.Former) == "" { // the name is taken
		text = strings.Replace(text, "Alias="+former+"\n", "", 1)
	}
	steps = append(steps, Step{Do: Write, Path: unitFile, Text: text, Command: reload})
	switch {
	case !m.Running && o.NoWait:
		return append(steps, systemctl("enable --now --no-block", service, "disable --now")), nil
	case !m.Running:
		return append(steps, systemctl("enable --now", service, "disable --now")), nil
	case configOf(m.Unit) == o.Config && programOf(m.Unit) == o.Program:
		// Not by 'systemctl reload', which does not say what went wrong.
		return append(steps, systemctl("enable", service, ""),
			Step{Do: Run, Command: []string{o.Program, "upgrade", "--server", filepath.Join(o.DataDir, "ten.sock")}}), nil
	default: // a server keeps its environment when it is replaced
		return append(steps, systemctl("enable", service, ""), systemctl("restart", service, "")), nil
	}
}

func checkPath(what, path string) error {
	if !fitsUnit(path) || !filepath.IsAbs(path) {
		return fmt.Errorf(`plan installation: got the %s %q, want a path without spaces, quotes, \ and %%`, what, path)
	}
	return nil
}

// systemctl is a step that does something with a unit.
func systemctl(do, unit, undo string) Step {
	command := func(words string) []string { return strings.Fields("systemctl " + words + " " + unit) }
	s := Step{Do: Run, Command: command(do)}
	if undo != "" {
		s.Undo = command(undo)
	}
	return s
}

// Removal returns the steps that stop the service with all its programs and remove what was
// installed. The configuration and the data stay, unless they are in purge.
func Removal(m Machine, dataDir string, purge ...string) []Step {
	var steps []Step
	if configOfFormer(m.Former) != "" {
		steps = append(steps,
			systemctl("disable --now", former, ""),
			Step{Do: Kill, Path: filepath.Join(filepath.Dir(group), former)},
			Step{Do: Remove, Path: formerFile, Command: reload})
	}
	steps = append(steps, Stop(m, dataDir)...)
	steps = append(steps, Step{Do: Remove, Path: unitFile, Command: reload})
	for _, c := range completions {
		steps = append(steps, Step{Do: Remove, Path: c.path})
	}
	steps = append(steps, Step{Do: Remove, Path: programOf(m.Unit)})
	steps = append(steps, withoutCaddy(m)...)
	for _, path := range append([]string{library}, purge...) {
		steps = append(steps, Step{Do: Purge, Path: path})
	}
	return steps
}

// Stop returns the steps that disable the service and end it with all its programs.
func Stop(m Machine, dataDir string) []Step {
	var steps []Step
	if m.Unit != "" || m.Package {
		stop := systemctl("disable --now", service, "")
		if m.Running {
			stop = systemctl("disable --now", service, "enable --now")
		}
		steps = append(steps,
			Step{Do: Write, Path: stopping + "/uninstall.conf", Text: "[Service]\nKillSignal=SIGINT\nKillMode=mixed\n", Command: reload},
			stop, Step{Do: Purge, Path: stopping})
	}
	return append(steps,
		Step{Do: Kill, Path: group}, // programs that outlived an earlier stop
		Step{Do: Kill, Path: "/sys/fs/cgroup/" + api.CgroupOf(dataDir)})
}
