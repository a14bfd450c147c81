package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/stdio"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Exec runs a command in an instance's surroundings, beside the program if that runs; see
// [api.ExecFunc]. The instance is not at rest meanwhile.
func (a *Agent) Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (code int, err error) {
	if err := req.Validate(); err != nil {
		return 0, err
	}
	t := Task{Ref: ref, Command: req.Command, terminal: req.Terminal, manual: true}
	if req.Terminal != nil && req.Term != "" {
		t.Env = map[string]string{"TERM": req.Term}
	}
	if _, code, err = a.execute(ctx, t, streams); err != nil {
		return 0, fmt.Errorf("run command in %s: %w", ref, err)
	}
	return code, nil
}

func (a *Agent) execute(ctx context.Context, t Task, streams api.ExecStreams) (x *execution, code int, err error) {
	files, err := stdio.Open(t.terminal)
	if err != nil {
		return nil, 0, err
	}
	defer files.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(a.ctx, func() { cancel(errCommandClosing) })() //nolint:contextcheck // joins the two on purpose
	c := &command{ref: t.Ref, cancel: cancel, ended: make(chan struct{})}
	if t.Ref == (api.Ref{}) && t.Service != nil {
		c.ref = scratchRef(t.Service)
	}
	if !a.beginCommand(c, func() { x, code, err = a.runCommand(ctx, c, t, files) }) {
		return nil, 0, errCommandClosing
	}
	files.Copy(streams, c.ended) // a slow reader holds up only this goroutine, never the agent
	return x, code, err
}

// beginCommand calls run in a goroutine of the agent's, unless the agent is closing. It registers the
// command before run checks anything, so every later change finds the command.
func (a *Agent) beginCommand(c *command, run func()) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.leaving {
		return false
	}
	a.commands.add(c)
	a.stirs.add(c.ref)
	a.wg.Go(func() {
		runtime.LockOSThread() // see [driver.Spec.Attached]
		defer runtime.UnlockOSThread()
		run()
		a.commands.remove(c)
		a.reportData(c.ref, c.usesData.Load())
		close(c.ended)
	})
	return true
}

func (a *Agent) runCommand(ctx context.Context, c *command, t Task, files *stdio.Files) (*execution, int, error) {
	select {
	case <-a.recovered:
	case <-ctx.Done():
		return nil, 0, context.Cause(ctx)
	}
	if c.ref != t.Ref {
		return a.runAlone(ctx, c.ref, t, files)
	}
	if _, err := a.commandService(c.ref); err != nil {
		return nil, 0, err
	}
	if a.pauses.of(c.ref) != nil {
		return nil, 0, errCommandPaused
	}
	a.reportData(c.ref, false)
	x, err := a.prepareCommand(ctx, c, t)
	if err != nil {
		return nil, 0, notStarted(c.ref, err)
	}
	code, err := x.runWith(ctx, t, files)
	return x, code, err
}

// runWith runs the command of a task on these streams.
func (x *execution) runWith(ctx context.Context, t Task, files *stdio.Files) (int, error) {
	x.spec.Stdin, x.spec.Stdout, x.spec.Stderr, x.spec.Terminal = files.Theirs[0], files.Theirs[1], files.Theirs[2], t.terminal != nil
	return x.run(ctx, func() {
		if x.ref == t.Ref {
			x.agent.reviewCommands(x.ref) // the lease may have ended during the start
		}
		if t.Started != nil {
			t.Started()
		}
	}, files.HangUp)
}

// prepareCommand puts the instance's data in place, unless they are in use, and plans the command.
func (a *Agent) prepareCommand(ctx context.Context, c *command, t Task) (*execution, error) {
	port, unlock, err := a.lockStarts(ctx, c.ref, !t.manual)
	if err != nil {
		return nil, err
	}
	defer unlock()
	svc, err := a.commandService(c.ref) // the wait may have been long
	if err != nil {
		return nil, err
	}
	x, err := a.newExecution(ctx, c.ref, svc)
	if err != nil {
		return nil, err
	}
	bundle, err := a.appOf(ctx, c.ref, svc, x.rec)
	if err == nil && port == 0 {
		err = a.prepareIdle(ctx, c.ref, svc, t.manual)
	}
	if err != nil {
		return nil, err
	}
	p, err := a.makePlace(c.ref, svc, cmp.Or(port, svc.Port))
	if err == nil && port == 0 && !a.commands.useData(c.ref) {
		_, err = a.moveOriginal(c.ref, svc, p) // the program's start repeats the note
	}
	if err != nil {
		return nil, err
	}
	c.usesData.Store(true)
	a.changes.touch(c.ref)
	p.app = bundle
	if running, _ := a.liveProgramOf(ctx, c.ref); running.run != nil { // after an error the start fails too
		p.beside = &running.handle
	}
	return x, x.plan(p, t)
}

// prepareIdle prepares the data of an instance without a program for a command.
func (a *Agent) prepareIdle(ctx context.Context, ref api.Ref, svc *api.Service, manual bool) error {
	if err := a.undo(ctx, ref); err != nil {
		return err
	}
	if err := a.prepareData(ctx, ref, svc); err != nil {
		return err
	}
	f := fitting{Agent: a, ref: ref, svc: svc, say: func(string) {}}
	if manual {
		return f.goBack(ctx)
	}
	return f.forJob(ctx)
}

// lockStarts keeps an instance's program from being started until unlock is called. It returns the port
// of the program, or 0 if none runs. It waits for the end of a trial. For a job it also waits for a
// program that is about to give way to a migration.
func (a *Agent) lockStarts(ctx context.Context, ref api.Ref, job bool) (port int, unlock func(), err error) {
	const beingStarted = -1 // the process may or may not exist
	for {
		if unlock, err = a.transfers.dirs.Lock(ctx, ref); err != nil {
			return 0, nil, err
		}
		answer := make(chan int, 1)
		a.mu.Lock()
		s := a.supervisors[ref]
		a.mu.Unlock()
		if s == nil || !s.post(func() {
			if job {
				s.sync()
			}
			switch {
			case s.launched != nil, s.run != nil && s.run.rec.Trial, job && s.m.Service.Migrate != "" && (s.outdated() || s.m.Phase == ending):
				answer <- beingStarted
			case s.run != nil && s.run.proc != nil:
				answer <- s.run.rec.Port
			default:
				answer <- 0
			}
		}) {
			answer <- 0
		}
		select {
		case port = <-answer:
			if port != beingStarted && a.ctx.Err() == nil { // a closing agent has let go of its programs
				return port, unlock, nil
			}
		case <-ctx.Done():
		}
		unlock()
		select {
		case <-time.After(shortPause):
		case <-ctx.Done():
			return 0, nil, context.Cause(ctx)
		}
	}
}

// commandSpec is [Agent.spec] with a command in the program's place. If the program is in a bin directory
// outside PATH, that directory comes first: python3 is then the one of the service's virtual environment.
func (a *Agent) commandSpec(ref api.Ref, svc *api.Service, p place, t Task) (driver.Spec, error) {
	if p.app.image != nil {
		return imageCommandSpec(ref, svc, p, t)
	}
	program, _ := a.spec(ref, svc, p, "") // the command may be meant to install a missing program
	changed := *svc
	changed.Command, changed.Env = t.Command[0], map[string]string{}
	maps.Copy(changed.Env, svc.Env)
	if bin, path := filepath.Dir(program.Path), program.Getenv("PATH"); filepath.Base(bin) == "bin" && !slices.Contains(filepath.SplitList(path), bin) {
		changed.Env["PATH"] = bin + ":" + path
	}
	maps.Copy(changed.Env, t.Env)
	if strings.Contains(changed.Command, "/") && !filepath.IsAbs(changed.Command) {
		changed.Command = filepath.Join(program.Dir, changed.Command)
	}
	spec, err := a.spec(ref, &changed, p, "")
	spec.Args, spec.Beside = nil, program.Path
	for _, arg := range t.Command[1:] {
		if t.Expand {
			spec.Args = append(spec.Args, p.expand(ref, arg))
		} else {
			spec.Args = append(spec.Args, p.app.rewrite(arg))
		}
	}
	spec.Libraries = append(spec.Libraries, program.Libraries...)
	for _, entry := range program.Env { // the variables that lead to those libraries
		name, _, _ := strings.Cut(entry, "=")
		if !slices.ContainsFunc(spec.Env, func(e string) bool { return strings.HasPrefix(e, name+"=") }) {
			spec.Env = append(spec.Env, entry)
		}
	}
	return spec, err
}
