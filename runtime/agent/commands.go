package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// The reasons for which a command is refused or ended.
var (
	errCommandRemoved  = api.Errorf(api.CodeNotFound, "the instance was removed")
	errCommandMoves    = api.Errorf(api.CodeConflict, "the instance or its data are moving to another node")
	errCommandPurged   = api.Errorf(api.CodeConflict, "the instance was stopped, and its data do not persist")
	errCommandPaused   = api.Errorf(api.CodeConflict, "the instance's data are being copied or restored")
	errCommandMigrates = api.Errorf(api.CodeConflict, "the instance's data have to be migrated for a new revision")
	errCommandFenced   = api.Errorf(api.CodeUnavailable, "%s", reasonFenced)
	errCommandClosing  = api.Errorf(api.CodeUnavailable, "the server stops or is being upgraded")
)

// command is one call of [Agent.Exec] or [Agent.Execute].
type command struct {
	ref      api.Ref
	cancel   context.CancelCauseFunc
	usesData atomic.Bool   // the data directory is prepared, and must not be replaced
	ended    chan struct{} // closed once it has no process any more
}

// commands holds the commands that run or are about to. There are few.
type commands struct {
	mu  sync.Mutex
	all []*command
}

// of returns the commands of an instance; all commands for the zero Ref.
func (cs *commands) of(ref api.Ref) (out []*command) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.all {
		if c.ref == ref || ref == (api.Ref{}) {
			out = append(out, c)
		}
	}
	return out
}

func (cs *commands) add(c *command) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.all = append(cs.all, c)
}

func (cs *commands) remove(c *command) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.all = slices.DeleteFunc(cs.all, func(other *command) bool { return other == c })
}

func (cs *commands) any(ref api.Ref) bool { return len(cs.of(ref)) > 0 }

func (cs *commands) useData(ref api.Ref) bool {
	return slices.ContainsFunc(cs.of(ref), func(c *command) bool { return c.usesData.Load() })
}

// awaitUsers waits until the commands that use an instance's data have ended, at most for patience.
func (cs *commands) awaitUsers(ctx context.Context, ref api.Ref, patience time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, c := range cs.of(ref) {
		if c.usesData.Load() {
			select {
			case <-c.ended:
			case <-ctx.Done():
			}
		}
	}
}

// end ends the commands of an instance, and waits until they have ended or ctx has.
func (cs *commands) end(ctx context.Context, ref api.Ref, why error) error {
	all := cs.of(ref)
	for _, c := range all {
		c.cancel(why)
	}
	for _, c := range all {
		select {
		case <-c.ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// commandService returns the service of an instance in which commands may run here and now.
func (a *Agent) commandService(ref api.Ref) (*api.Service, error) {
	switch asg, ok := a.cfg.Specs.Assignment(ref); {
	case !ok && !a.cfg.Specs.Exists(ref):
		return nil, errCommandRemoved
	case !ok, asg.Leaving, a.dataOn(asg.Instance) != "":
		return nil, errCommandMoves
	case asg.Fenced:
		return nil, errCommandFenced
	case a.ephemeral.condemned.has(ref):
		return nil, errCommandPurged
	case asg.Incomplete != nil:
		return nil, api.Errorf(api.CodeFailed, "%w", asg.Incomplete)
	default:
		return asg.Service, nil
	}
}

// reviewCommands ends the commands that a changed assignment forbids. It does not wait.
func (a *Agent) reviewCommands(ref api.Ref) {
	for _, c := range a.commands.of(ref) {
		if _, err := a.commandService(ref); err != nil {
			c.cancel(err)
		}
	}
}

// maxJobs bounds the search for a command's processes.
const maxJobs = 64

// clearCommand kills the jobs that a command's shell has left, and removes the command's cgroup and
// record. The record may be an earlier ten's.
func (a *Agent) clearCommand(ctx context.Context, r *records.Record) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandGrace)
	defer cancel()
	a.logError("cgroup not removed", r.Ref, a.cfg.Limits.Remove(r.Ref))
	for i := 0; i < maxJobs && r.Driver == api.IsolationProcess; i++ { // the other levels end with their init
		job, err := a.find(ctx, &records.Record{Ref: r.Ref, Driver: r.Driver, Start: r.Start})
		if err != nil {
			if !errors.Is(err, driver.ErrGone) {
				a.logError("jobs of a command not found", r.Ref, err)
			}
			break
		}
		a.logError("job of a command not killed", r.Ref, job.Kill())
		select {
		case <-job.Done():
		case <-ctx.Done():
		}
		job.Release()
	}
	return a.records.Remove(r)
}

// reportData reports anew whether an instance has data. It counts as having some while a command runs.
// used is as for noData.
func (a *Agent) reportData(ref api.Ref, used bool) {
	if _, err := a.commandService(ref); err != nil || !a.isRecovered() {
		return
	}
	_ = a.post(ref, func(s *supervisor) { // fails only for an instance that has gone, or a closing agent
		if s.run == nil && s.m.DataOn == "" {
			s.noData = a.noData(ref, used)
		}
		s.sync()
	})
}
