package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/diagnose"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// commandGrace is the time between SIGTERM and SIGKILL for a command.
const commandGrace = 2 * time.Second

// execution is the process of one command: of 'ten exec', a job, a build or a migration.
type execution struct {
	agent *Agent
	ref   api.Ref
	svc   *api.Service
	drv   driver.Driver
	rec   *records.Record // names its cgroup, and lets the guard of leases find it
	spec  driver.Spec
}

func (a *Agent) newExecution(ctx context.Context, ref api.Ref, svc *api.Service) (*execution, error) {
	drv, err := a.driverOf(ctx, svc)
	if err != nil {
		return nil, err
	}
	start := rand.Text()
	return &execution{agent: a, ref: ref, svc: svc, drv: drv, rec: &records.Record{
		Ref: api.Ref{Service: ref.Service, ID: "exec-" + strings.ToLower(start)}, Command: true,
		BootID: a.cfg.BootID, Start: start, Fence: needsLease(svc), Driver: drv.Name(),
	}}, nil
}

// plan works out what the driver is to start, but for the standard streams.
func (x *execution) plan(p place, t Task) (err error) {
	if x.spec, err = x.agent.commandSpec(x.ref, x.svc, p, t); err != nil {
		return err
	}
	x.spec.Start, x.spec.Attached, x.spec.AppWritable = x.rec.Start, true, t.Keep != nil
	if err := x.agent.isolate(x.ref, x.svc, p, x.drv, &x.spec); err != nil {
		return err
	}
	return x.agent.seedWritable(x.svc, p, &x.spec)
}

// run returns once all processes of the command are gone. The caller has locked its thread. hangUp is
// called when the command is told to end.
func (x *execution) run(ctx context.Context, started, hangUp func()) (int, error) {
	a := x.agent
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer a.stills.commands.Delete(x)
	defer func() { a.logError("record of a command not removed", x.ref, a.clearCommand(ctx, x.rec)) }()
	leave, err := x.joinNetwork()
	if err != nil {
		return 0, notStarted(x.ref, err)
	}
	defer leave()
	proc, err := x.startThawed(ctx)
	if err != nil {
		return 0, notStarted(x.ref, err)
	}
	defer proc.Release()
	started()
	select {
	case <-proc.Done():
	case <-ctx.Done():
		x.stop(proc, hangUp)
		return 0, fmt.Errorf("the command was ended: %w", context.Cause(ctx))
	}
	if why := hitReason(x.svc, a.cfg.Limits.Hits(x.rec.Ref)); why != "" {
		return 0, api.Errorf(api.CodeFailed, "%s", why)
	}
	if !proc.Exit().Known {
		return 0, errors.New("its exit code is unknown")
	}
	return proc.Exit().Code, nil
}

// notStarted gives an error without a code that of a failed start.
func notStarted(ref api.Ref, err error) error {
	if api.CodeOf(err) == api.CodeInternal {
		return api.Errorf(api.CodeFailed, "%s", strings.TrimPrefix(err.Error(), "start "+ref.String()+": "))
	}
	return err
}

func (x *execution) start(ctx context.Context) (proc driver.Process, err error) {
	a, spec, rec := x.agent, x.spec, x.rec
	if spec.UID != 0 && spec.Stdin != nil { // or the command could not open /dev/stdin
		if err := spec.Stdin.Chown(spec.UID, spec.GID); err != nil {
			return nil, fmt.Errorf("hand over input: %w", err)
		}
	}
	if err := a.records.Save(rec); err != nil {
		return nil, err
	}
	if spec.Cgroup, err = a.cfg.Limits.New(rec.Ref, x.svc, rec.Driver); err != nil {
		return nil, err
	}
	defer spec.Cgroup.Close() //nolint:errcheck // a directory, or nil
	if x.fenced() {
		return nil, errCommandFenced
	}
	if proc, err = a.start(ctx, x.drv, x.svc, spec, rec); err != nil {
		return nil, err
	}
	rec.Handle = new(proc.Handle())
	a.logError("command not recorded", x.ref, a.records.Save(rec))
	if d, ok := x.drv.(driver.Refresher); ok && spec.Image == nil {
		d.Refresh(ctx, proc.Handle(), func(err error) { a.logError("a command does not see its directory change", x.ref, err) })
	}
	return proc, nil
}

func (x *execution) fenced() bool {
	return x.agent.lacksLease(&records.Record{Ref: x.ref, Fence: x.rec.Fence})
}

// stop returns once the command is gone. A command without a lease gets no grace.
func (x *execution) stop(proc driver.Process, hangUp func()) {
	if !x.fenced() {
		x.agent.logError("command not told to end", x.ref, proc.Terminate())
		hangUp()
		select {
		case <-proc.Done():
		case <-time.After(commandGrace):
		}
	}
	x.agent.logError("command not killed", x.ref, proc.Kill())
	<-proc.Done()
}

// explain returns the line of the command's output that names its error, without secrets; "" for none.
func (x *execution) explain(printed []string) string {
	p := diagnose.Program{Spec: x.spec, Secrets: append(diagnose.Secrets(x.svc.Env, x.svc.SecretEnv), diagnose.FileSecrets(&x.spec)...)}
	slices.SortStableFunc(p.Secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	if c, ok := x.drv.(driver.Confiner); ok {
		p.Unseen = c.Unseen
	}
	return joinReasons(p.Explain(printed))
}
