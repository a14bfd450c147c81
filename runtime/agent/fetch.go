package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/slots"
)

const (
	fetchesAtOnce = 4
	fetchRetry    = 100 * time.Millisecond
	fetchRetryMax = 5 * time.Second
)

// dataOn returns the node from which an instance's data must be fetched. If there is nothing to fetch,
// it returns the node on which an earlier program has to end first; "" for none.
func (a *Agent) dataOn(i *api.Instance) string {
	switch {
	case i == nil || a.cfg.Data == nil || a.transfers.known(i.Ref(), i.Generation):
		return ""
	case i.DataNode != "" && i.DataNode != a.cfg.NodeID:
		return i.DataNode
	default:
		return a.endingOn(i)
	}
}

// endingOn returns the other node on which an earlier program of an instance has to end; "" for none.
func (a *Agent) endingOn(i *api.Instance) string {
	if i.Ending == nil || i.Ending.Node == a.cfg.NodeID {
		return ""
	}
	return i.Ending.Node
}

// fetch gets the instance's data from where they are, and then has it reported that they
// are here until the cluster knows, which ends the phase. The program does not start before
// that: nobody must take what it writes for outdated.
func (s *supervisor) fetch() {
	s.cancelFetch() // one for an earlier placement
	seq, placement := s.phaseSeq, s.instance.Generation
	inPhase := func(f func()) {
		s.post(func() {
			if s.phaseSeq == seq && s.instance.Generation == placement {
				f()
				s.publish()
			}
		})
	}
	f := fetch{agent: s.agent, ref: s.ref, from: s.m.DataOn, generation: placement, persist: s.m.Service.Persist(), fence: needsLease(s.m.Service), noData: s.noData}
	if ending := s.agent.endingOn(s.instance); ending != "" {
		f.ends = append(f.ends, ending)
		f.endOnly = s.instance.DataNode != f.from
	}
	if !f.persist && f.from != api.DataNone {
		f.endOnly = true
		if !slices.Contains(f.ends, f.from) {
			f.ends = append(f.ends, f.from)
		}
	}
	f.turn = s.agent.fetches.Turn(s.ref.Service, len(s.up) > 0)
	s.turn = f.turn
	f.say = func(reason string) { inPhase(func() { s.m.Reason = reason }) }
	s.m.Reason = f.what()
	s.cancelFetch = s.inBackground(func(ctx context.Context) {
		if f.run(ctx) == nil {
			inPhase(func() {
				s.dataHere, s.noData = placement, s.agent.noData(s.ref, false) // so the cluster learns of an empty start
				if strings.HasPrefix(s.m.Reason, f.what()) {                   // that is over
					s.m.Reason = ""
				}
			})
		}
	})
}

// fetch brings an instance's data to this node.
type fetch struct {
	agent      *Agent
	ref        api.Ref
	from       string
	generation uint64
	persist    bool
	fence      bool     // programs must have ended on the nodes of ends
	ends       []string // the nodes on which earlier programs have to end first
	endOnly    bool     // there is nothing to fetch afterwards
	noData     bool     // there is nothing to keep where the data are
	turn       *slots.Turn
	say        func(reason string)
}

// what says what is being done.
func (f *fetch) what() string {
	switch {
	case len(f.ends) > 0:
		return "waiting until it has ended on node " + f.ends[0]
	case f.from == api.DataNone:
		return "starting without data"
	case strings.HasPrefix(f.from, api.DataInBackup):
		return "fetching its data from a backup"
	default:
		return "fetching its data from node " + f.from
	}
}

// run returns nil once everything that can be had is here.
func (f *fetch) run(ctx context.Context) error {
	if err := f.agent.commands.end(ctx, f.ref, errCommandMoves); err != nil {
		return err
	}
	transfers := f.agent.transfers
	unlock, err := transfers.dirs.Lock(ctx, f.ref)
	if err != nil {
		return err
	}
	defer unlock()
	if transfers.fetched(f.ref, f.generation) { // perhaps not in its place yet
		return transfers.swap(f.ref)
	}
	for wait := fetchRetry; ; wait = min(2*wait, fetchRetryMax) {
		err := f.attempt(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		f.say(fmt.Sprintf("%s: %v", f.what(), err))
		level := slog.LevelWarn
		if api.CodeOf(err) == api.CodeConflict { // it is still ending there
			level = slog.LevelDebug
		}
		f.agent.cfg.Logger.Log(ctx, level, "data not fetched", "instance", f.ref, "from", f.from, "error", err, "retry_in", wait)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (f *fetch) attempt(ctx context.Context) error {
	if err := f.agent.undo(ctx, f.ref); err != nil {
		return err
	}
	if err := errors.Join(f.agent.dropChange(f.ref), f.agent.changes.forgetRan(f.ref)); err != nil { // they are about older data
		return err
	}
	for len(f.ends) > 0 {
		if f.fence {
			if err := f.agent.cfg.Data.Await(ctx, f.ref, f.ends[0]); err != nil {
				return err
			}
		}
		if f.endOnly && len(f.ends) == 1 {
			return f.startHere()
		}
		f.ends = f.ends[1:]
		f.say(f.what())
	}
	if f.from == api.DataNone {
		return f.agent.transfers.leaveLocal(f.ref, f.generation)
	}
	// Before there is a slot: nobody else is to wait for a node that is down.
	if err := f.agent.cfg.Data.Reach(ctx, f.ref, f.from); errors.Is(err, ErrNoData) {
		return f.goWithout(err)
	} else if err != nil {
		return err
	}
	if err := f.turn.Acquire(ctx); err != nil {
		return err
	}
	defer f.agent.fetches.Release(f.ref.Service)
	incoming, err := f.agent.transfers.begin(f.ref, f.generation)
	if err != nil {
		return err
	}
	err = f.agent.cfg.Data.Fetch(ctx, f.ref, f.from, filepath.Join(f.agent.cfg.DataDir, incoming))
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, ErrNoData):
		return f.goWithout(err)
	case err != nil:
		return err
	}
	return f.finish()
}

// finish puts the fetched data in their place. They may be older than a copy that this node once sent
// away, if they come from a backup or have been through a failover since. That copy is then set aside.
func (f *fetch) finish() error {
	if strings.HasPrefix(f.from, api.DataInBackup) || !f.agent.IsCopy(f.ref) {
		if err := f.agent.transfers.sent.set(f.ref, false); err != nil {
			return err
		}
	}
	return f.agent.transfers.finish(f.ref, f.generation)
}

// IsCopy reports whether another node was sent the data here, and no failover has lost them since.
func (a *Agent) IsCopy(ref api.Ref) bool { return a.transfers.sent.fresh(ref) }

// Unsent says that the data here are about to be swapped for some that no other node has.
func (a *Agent) Unsent(ref api.Ref) error { return a.transfers.sent.set(ref, false) }

// startHere has the instance start with what is here if it keeps its data, and else with nothing.
func (f *fetch) startHere() error {
	if !f.persist {
		return f.agent.transfers.removeLocal(f.ref, f.generation)
	}
	_, err := f.agent.transfers.keepLocal(f.ref, f.generation)
	return err
}

// goWithout lets the instance start with nothing, or with what this node had when it was lost itself.
// That happens to an instance that had stored nothing, to one whose on_disconnect is "replace-empty",
// and when the former node was removed.
func (f *fetch) goWithout(cause error) error {
	left, err := f.agent.transfers.keepLocal(f.ref, f.generation)
	if err != nil {
		return err
	}
	if f.noData && !left {
		return nil
	}
	with := "without its data"
	if left {
		with = "with older data, which were here"
	}
	f.agent.cfg.Logger.Error("AN INSTANCE GOES ON "+strings.ToUpper(with)+"; should its former node come back, the newest are still there",
		"instance", f.ref, "former_node", f.from, "error", cause)
	f.say(fmt.Sprintf("goes on %s: %v", with, cause))
	return nil
}
