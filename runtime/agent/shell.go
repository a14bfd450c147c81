package agent

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/diagnose"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/toolchain"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// shell returns the surroundings in which a version manager would choose. A program that starts in its
// data directory does not get to choose by a file there.
func (a *Agent) shell(svc *api.Service, p place, dir string) toolchain.Shell {
	if driver.Contains(p.dataDir, dir) {
		dir = "/"
	}
	return toolchain.Shell{Dir: dir, Getenv: func(name string) string { return cmp.Or(svc.Env[name], a.cfg.Getenv(name)) }}
}

// findProgram sets spec.Path to the program that the shell of ten would run. It changes env so that
// the program finds the same interpreters and packages.
func (a *Agent) findProgram(svc *api.Service, p place, env map[string]string, spec *driver.Spec) (err error) {
	command, search := p.expand(spec.Ref, svc.Command), filepath.SplitList(env["PATH"])
	command = p.app.locate(command, spec.Dir, search, svc.Rootfs)
	switch {
	case svc.Isolation == api.IsolationProcess:
		spec.Path, err = lookPath(command, search, "")
		a.shareBuildCache(spec.Path, env)
		return err
	case svc.Rootfs != "":
		spec.Path, err = lookPath(command, systemFirst(search), svc.Rootfs)
		return err
	}
	shell := a.shell(svc, p, spec.OnNode(spec.Dir))
	if dir := filepath.Dir(command); filepath.IsAbs(dir) && filepath.Base(dir) == "shims" {
		if _, unknown := shell.Path([]string{dir}); len(unknown) == 0 {
			command, search = filepath.Base(command), slices.Insert(search, 0, dir)
		}
	}
	search, _ = shell.Path(search)
	env["PATH"] = strings.Join(search, ":")
	if spec.Path, err = lookPath(command, search, ""); err != nil {
		return err
	}
	var more map[string]string
	spec.Libraries, more = toolchain.Packages(spec.Path, a.cfg.Getenv)
	for name, value := range more {
		if _, set := env[name]; set {
			continue
		}
		if own, _ := filepath.Glob(p.dataDir + "/.local/lib"); name != "PYTHONUSERBASE" || len(own) == 0 { // or it has packages of its own
			env[name] = value
		}
	}
	return nil
}

// shareBuildCache gives "go run" the build cache of ten's user, if there is one. HOME is the instance's
// own, so each instance would compile the standard library and miss its startup_timeout. This is only
// for programs without isolation, which can write there anyway.
func (a *Agent) shareBuildCache(program string, env map[string]string) {
	if filepath.Base(program) != "go" || env["GOCACHE"] != "" {
		return
	}
	caches := cmp.Or(a.cfg.Getenv("XDG_CACHE_HOME"), filepath.Join(a.cfg.Getenv("HOME"), ".cache"))
	dir := cmp.Or(a.cfg.Getenv("GOCACHE"), filepath.Join(caches, "go-build"))
	if filepath.IsAbs(dir) && unix.Access(dir, unix.W_OK) == nil {
		env["GOCACHE"] = dir
	}
}

// repository returns the root of the repository that a program is started in. A service that gives
// each instance its own part of the repository gets none: the root has the other instances' parts.
func repository(svc *api.Service, spec *driver.Spec) string {
	if spec.Root != "" || spec.InApp(spec.Dir) {
		return ""
	}
	root := toolchain.Repository(spec.Dir)
	divides := func(path string) bool { return strings.Contains(path, "{id}") && driver.Contains(root, path) }
	if root == "" || strings.Contains(svc.Workdir, "{id}") || divides(svc.Command) || spec.Controls(root) ||
		slices.ContainsFunc(svc.Mounts, func(m api.Mount) bool { return divides(string(m)) }) {
		return ""
	}
	return root
}

// checkStart logs what will differ from a start in a shell. It repeats nothing that it said at the
// last start of the service.
func (a *Agent) checkStart(svc *api.Service, p place, d driver.Driver, spec *driver.Spec) {
	var notes []string
	if _, confined := d.(driver.Confiner); confined && spec.Root == "" {
		a.noteProgram(svc, spec)
		notes = append(unreadableSettings(spec), a.passedShims(svc, p, spec)...)
		if data := diagnose.DataIn(spec); len(data) > 0 {
			notes = append(notes, diagnose.ReadOnly(spec.Writable, data))
		}
	} else if d.Name() == api.IsolationProcess && len(svc.Writable) > 0 && svc.Bundle == "" {
		notes = append(notes, "writable has no effect with isolation = process: all instances write to the folders themselves")
	}
	before, _ := a.noted.Swap(svc.Name, notes)
	said, _ := before.([]string)
	for _, note := range notes {
		if !slices.Contains(said, note) {
			a.cfg.Logger.Warn(note, "service", svc.Name)
		}
	}
}

// unreadableSettings names the files of settings that a program can't read. Most programs go on
// without them, and say nothing.
func unreadableSettings(spec *driver.Spec) (notes []string) {
	for _, name := range append(slices.Clone(diagnose.EnvFiles), "config/master.key") {
		if note := diagnose.Unreadable(spec, filepath.Join(spec.Dir, name)); note != "" {
			notes = append(notes, note)
		}
	}
	return notes
}

// passedShims names a shim that a shell would have run, and whose choice ten can't work out.
func (a *Agent) passedShims(svc *api.Service, p place, spec *driver.Spec) []string {
	_, unknown := a.shell(svc, p, spec.OnNode(spec.Dir)).Path(filepath.SplitList(spec.Getenv("PATH")))
	shim, err := lookPath(svc.Command, unknown, "")
	if err != nil || filepath.IsAbs(svc.Command) {
		return nil
	}
	return []string{fmt.Sprintf("%s leads to no version that ten can find, so %s runs: write the real program's path into command", shim, spec.Path)}
}

// noteProgram says so when PATH leads to another program than at the service's last start. Without a
// record, the last start was by a version that searched the system's directories first.
func (a *Agent) noteProgram(svc *api.Service, spec *driver.Spec) {
	if filepath.Base(spec.Path) != svc.Command || spec.InApp(spec.Path) || strings.Contains(svc.Env["PATH"], "{") {
		return
	}
	if last, _ := a.programs.Swap(svc.Name, spec.Path); last == spec.Path {
		return
	}
	file := filepath.Join(a.cfg.RunDir, svc.Name+".program")
	text, _ := os.ReadFile(file) // none: see above
	before := string(text)
	if filepath.Base(before) != svc.Command {
		before, _ = lookPath(svc.Command, systemFirst(filepath.SplitList(spec.Getenv("PATH"))), "")
	}
	if before != spec.Path {
		a.cfg.Logger.Warn(fmt.Sprintf("%s is %s by the PATH of this server, not %s: a path in command pins one", svc.Command, spec.Path, before), "service", svc.Name)
	}
	if string(text) != spec.Path {
		a.logError("program not noted", spec.Ref, os.WriteFile(file, []byte(spec.Path), 0o600))
	}
}
