package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// errFenced is why a program was not started at the last moment.
var errFenced = errors.New(reasonFenced)

// needsLease reports whether programs of the service must not outlive their node's lease.
func needsLease(svc *api.Service) bool { return svc.Disconnect() == api.DisconnectStop }

// Fences reports whether a process may be on record that must not outlive the node's lease.
func (a *Agent) Fences() bool {
	if !a.isRecovered() { // the records have not been loaded
		found, err := AnyFenced(a.cfg.RunDir, a.cfg.BootID)
		return found || err != nil
	}
	return a.records.AnyFenced()
}

// recordFence records whether the process must not outlive the node's lease.
func (s *supervisor) recordFence() {
	if s.run == nil || s.run.proc == nil || s.run.rec.Fence == needsLease(s.m.Service) {
		return
	}
	s.run.rec.Fence = !s.run.rec.Fence
	s.saveRecord()
}

// lacksLease reports whether the process of that record needs a lease that this node does not have. A
// ten that was stopped, or a machine that was suspended, has not heard of the lease's end when it goes
// on.
func (a *Agent) lacksLease(r *records.Record) bool {
	if !r.Fence {
		return false
	}
	asg, ok := a.cfg.Specs.Assignment(r.Ref)
	return ok && asg.Fenced
}

// killIfFenced kills a program if its node's lease has ended while it was started.
func (a *Agent) killIfFenced(r *run) {
	if a.lacksLease(&r.rec) {
		a.logError("program without a lease not killed", r.rec.Ref, r.proc.Kill())
	}
}

// KillFenced counts killed programs that are not gone within killWait.
const killWait = time.Second

// KillFenced kills every program that must not outlive the node's lease. It needs no Agent, only the
// directory of the records. It asks expired before each kill, and returns how many programs may still
// run.
func KillFenced(ctx context.Context, runDir, bootID string, drivers map[api.Isolation]driver.Driver, expired func() bool, log *slog.Logger) (left int, err error) {
	recs, err := readFenced(runDir, bootID)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	a := &Agent{cfg: Config{Drivers: drivers}}
	var errs []error
	var killed []driver.Process
	for _, r := range recs {
		if !expired() {
			break
		}
		proc, err := a.find(ctx, r)
		switch {
		case errors.Is(err, driver.ErrGone):
			continue
		case err != nil:
			left++
			errs = append(errs, err)
			continue
		}
		defer proc.Release()
		if expired() { // finding it took time
			log.Warn("kill a program whose node's lease has ended", "instance", r.Ref, "pid", r.Handle.PID)
			errs = append(errs, proc.Kill())
		}
		killed = append(killed, proc)
	}
	for _, proc := range killed {
		select {
		case <-proc.Done():
		case <-ctx.Done():
			left++
		}
	}
	return left, errors.Join(errs...)
}

// AnyFenced reports whether a process of this boot is on record that must not outlive the
// node's lease.
func AnyFenced(runDir, bootID string) (bool, error) {
	recs, err := readFenced(runDir, bootID)
	return len(recs) > 0, err
}

// readFenced returns the records of this boot's processes that must not outlive the lease.
func readFenced(runDir, bootID string) ([]*records.Record, error) {
	all, err := records.Read(runDir, func(int64, error) {}) // one that is just being written is read at the next look
	return slices.DeleteFunc(all, func(r *records.Record) bool { return !r.Fence || r.BootID != bootID }), err
}
