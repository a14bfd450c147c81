package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/stdio"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Task is a command that runs without a user at a terminal: a job or a build.
type Task struct {
	// Ref is the instance in whose surroundings it runs. The instance is not woken, but its data are
	// migrated first if that is due.
	Ref api.Ref
	// Service gives the surroundings of a task without Ref. Its data directory is empty, and removed afterwards.
	Service *api.Service
	Command []string
	// Expand has the placeholders in the arguments replaced.
	Expand bool
	// Env is added to the service's variables.
	Env map[string]string
	// Stdout and Stderr are written from two goroutines. Nil discards.
	Stdout, Stderr io.Writer
	// Keep makes a task without Ref a build: its /app is a writable copy of Service.Bundle. Keep gets that
	// copy after exit code 0, when no process is left.
	Keep func(ctx context.Context, dir string) error
	// Started, if set, is called once the process exists. A task that fails before that may be repeated.
	Started func()
	// Cause, if set, is called after an exit code other than 0. It gets the line of the output that names
	// the error, without secrets; "" for none.
	Cause func(line string)

	terminal *api.WindowSize
	manual   bool // of 'ten exec', which takes the data as they are: it may be meant to repair them
}

// Shell returns the command that runs a line of shell.
func Shell(line string) []string { return []string{"/bin/sh", "-c", line} }

// Execute runs a task, confined as the programs of its service are, and returns its exit code. The task
// ends with ctx, and with ten.
func (a *Agent) Execute(ctx context.Context, t Task) (exitCode int, err error) {
	if err := (&api.ExecRequest{Command: t.Command}).Validate(); err != nil {
		return 0, err
	}
	if alone := t.Ref == (api.Ref{}); alone && t.Service == nil || t.Keep != nil && (!alone || t.Service.Bundle == "") {
		return 0, api.Errorf(api.CodeInvalid, "run task: a job needs an instance or a service, and a build needs a service with a bundle")
	}
	stdout, stderr := &tail{to: cmp.Or(t.Stdout, io.Discard)}, &tail{to: cmp.Or(t.Stderr, io.Discard)}
	x, exitCode, err := a.execute(ctx, t, api.ExecStreams{Stdout: stdout, Stderr: stderr})
	if err == nil && exitCode != 0 && t.Cause != nil {
		t.Cause(x.explain(append(stdout.lines(), stderr.lines()...)))
	}
	return exitCode, err
}

// tail passes output on and keeps its end.
type tail struct {
	to   io.Writer
	last []byte
	cut  bool
}

const tailBytes = 16 << 10

// Write implements io.Writer.
func (t *tail) Write(b []byte) (int, error) {
	if t.last = append(t.last, b...); len(t.last) > tailBytes {
		t.last, t.cut = t.last[len(t.last)-tailBytes:], true
	}
	return t.to.Write(b)
}

func (t *tail) lines() []string {
	all := strings.Split(string(t.last), "\n")
	if t.cut { // half of a secret would not be recognised
		return all[1:]
	}
	return all
}

// scratchDir is below DataDir. It has a directory for each task without an instance.
const scratchDir = ".ten/scratch"

// scratchRef makes up the name under which a task without an instance runs.
func scratchRef(svc *api.Service) api.Ref {
	return api.Ref{Service: svc.Name, ID: "run-" + strings.ToLower(rand.Text())}
}

// runAlone runs a task without an instance.
func (a *Agent) runAlone(ctx context.Context, ref api.Ref, t Task, files *stdio.Files) (*execution, int, error) {
	svc := *t.Service
	svc.Socket = ""
	if t.Keep != nil {
		svc.Writable = nil
	}
	x, err := a.newExecution(ctx, ref, &svc)
	if err != nil {
		return nil, 0, notStarted(ref, err)
	}
	x.rec.Fence = false // it has no data to fence, and its node may hold no lease
	own := path.Join(scratchDir, ref.ID)
	defer func() { a.logError("scratch directory not removed", ref, contents.Remove(a.data, own)) }()
	p, err := a.scratchPlace(ctx, x, own, t.Keep != nil)
	if err == nil {
		err = x.plan(p, t)
	}
	if err != nil {
		return nil, 0, notStarted(ref, err)
	}
	bounded, stop := a.withinRoom(ctx, own)
	code, err := x.runWith(bounded, t, files)
	stop()
	if err == nil && code == 0 && t.Keep != nil {
		if err = p.app.detach(); err == nil {
			err = t.Keep(ctx, p.app.dir)
		}
	}
	return x, code, err
}

// scratchPlace makes the directories of a task without an instance, in own.
func (a *Agent) scratchPlace(ctx context.Context, x *execution, own string, build bool) (p place, err error) {
	home := filepath.Join(a.cfg.DataDir, own, "data")
	p = place{dataDir: home, owned: own, socketDir: home, socket: filepath.Join(home, "s"), port: x.svc.Port}
	if err := os.MkdirAll(home, 0o700); err != nil {
		return p, fmt.Errorf("make scratch directory: %w", err)
	}
	digest := x.svc.RunBundle()
	if build {
		digest = x.svc.Bundle
	} else if digest == "" || x.rec.Driver != api.IsolationProcess || len(x.svc.Writable) == 0 {
		p.app, err = a.appOf(ctx, x.ref, x.svc, x.rec)
		return p, err
	}
	if a.cfg.Bundles == nil {
		return p, cantFetch(digest, errNoBundles)
	}
	p.app = a.appAt(filepath.Join(a.cfg.DataDir, own, "app"), x.rec.Driver)
	if err := a.cfg.Bundles.Copy(ctx, digest, p.app.dir); err != nil {
		return p, cantFetch(digest, err)
	}
	return p, errors.Join(removeSettings(p.app.dir), p.app.attach(p.app.dir))
}

// removeSettings takes every tenement.toml, and editors' copies of it, out of a copy of a bundle.
func removeSettings(dir string) error {
	return filepath.WalkDir(dir, func(name string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasPrefix(strings.TrimLeft(e.Name(), ".#"), driver.SettingsFile) {
			return err
		}
		if real := driver.Resolved(name); driver.Contains(driver.Resolved(dir), real) { // the file behind a link
			err = removeFile(real)
		}
		return errors.Join(err, removeFile(name))
	})
}
