package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/server/moves"
	"github.com/tenement-fleet/tenement/server/peering"
)

// aheadLimit bounds a copy ahead. The move then goes on without it.
const aheadLimit = 6 * time.Hour

// mover implements peering.Moves, and moves instances for the API.
type mover struct {
	*moves.Copier
	n *Node
}

func (n *Node) openMoves(context.Context, Config) error {
	n.mover = &mover{n: n}
	n.mover.Copier = moves.New(moves.Config{
		DataDir: n.cfg.DataDir, Storage: n.storage, Fetch: n.peers.Client.FetchChanges, Logger: n.log, MaySend: n.mover.maySend,
		Sent: func(ref api.Ref) { n.agent.Sent(ref) }, Room: func() error { return checkRoom(n.cfg.DataDir) },
	})
	n.onClose(n.mover.Close)
	return nil
}

func (m *mover) maySend(q peering.ChangesQuery, to string) error {
	if q.Final {
		if err := (dataSender{node: m.n.consensus, atRest: m.n.agent.AtRest}).checkMoved(q.Ref, to); err != nil {
			return err
		}
	}
	v := m.n.consensus.View()
	in, ok := v.Instance(q.Ref)
	if svc, known := v.Service(q.Ref.Service); !ok || !known || !svc.Persist() || in.DataAt() != m.n.consensus.ID() {
		return api.Errorf(api.CodeNotFound, "send changes of %s: its data are not here", q.Ref)
	}
	return nil
}

// FetchAhead implements peering.Moves.
func (m *mover) FetchAhead(ctx context.Context, ref api.Ref) (bool, error) {
	v := m.n.consensus.View()
	in, ok := v.Instance(ref)
	svc, known := v.Service(ref.Service)
	if !ok || !known || !svc.Persist() || in.Node == m.n.consensus.ID() {
		return false, nil
	}
	copied, err := m.Ahead(ctx, ref, in.Settings.Over(svc), in.Node)
	return copied, markCutOff(err)
}

// markCutOff gives CodeUnavailable to the error of a peer that was not reached.
func markCutOff(err error) error {
	if _, ok := errors.AsType[*transport.Error](err); ok {
		return api.Errorf(api.CodeUnavailable, "%w", err)
	}
	return err
}

// copyAhead has a node copy an instance's data for a drain, and reports whether it has.
func (m *mover) copyAhead(ctx context.Context, ref api.Ref, to string) bool {
	copied, _ := m.tryAhead(ctx, ref, to) // a failure stops no drain
	return copied
}

func (m *mover) tryAhead(ctx context.Context, ref api.Ref, to string) (bool, error) {
	bounded, cancel := context.WithTimeout(ctx, aheadLimit)
	defer cancel()
	copied, err := peering.FetchAhead.At(bounded, m.n.calls, to, ref)
	if err != nil && ctx.Err() == nil {
		m.n.log.Warn("data not copied ahead: a move stops the instance for the whole transfer", "instance", ref, "to", to, "error", err)
	}
	return copied, markCutOff(err)
}

// plan returns the placement that moves an instance. For one that is there, it returns the present one.
func (m *mover) plan(ctx context.Context, ref api.Ref, to string) (state.Placement, error) {
	v, err := m.n.consensus.ConsistentView(ctx)
	if err != nil {
		return state.Placement{}, err
	}
	in, ok := v.Instance(ref)
	if !ok {
		return state.Placement{}, api.Errorf(api.CodeNotFound, "find instance %s: there is none", ref)
	}
	if to != "" && in.Node == to {
		return state.Placement{Ref: ref, Node: to, Generation: in.Generation}, nil // which has no effect
	}
	return schedule.Move(m.n.checkDisks(ctx, v, in.Node), in, to)
}

// Place implements peering.Moves.
func (m *mover) Place(ctx context.Context, ref api.Ref, to string) (uint64, error) {
	p, err := m.plan(ctx, ref, to)
	if err != nil {
		return 0, err
	}
	p.Why = "somebody asked for the move"
	return p.Generation, m.n.consensus.Place(ctx, []state.Placement{p})
}

// move is httpapi.Config.Move.
func (m *mover) move(ctx context.Context, ref api.Ref, to string) error {
	p, err := m.plan(ctx, ref, to)
	if err != nil {
		return err
	}
	if in, ok := m.n.consensus.View().Instance(ref); ok && in.Node != p.Node {
		_, err = m.tryAhead(ctx, ref, p.Node)
	}
	if err := cmp.Or(context.Cause(ctx), calledOff(m.n.consensus.View(), p, err)); err != nil {
		return err
	}
	if p.Generation, err = peering.PlaceInstance.Do(ctx, m.n.calls, peering.Named{Ref: ref, Name: p.Node}); err != nil {
		return err
	}
	for {
		v := m.n.consensus.View()
		if done, err := arrived(v, p); done || err != nil {
			return err
		}
		select {
		case <-v.Changed():
		case <-ctx.Done():
			return api.Errorf(api.CodeTimeout, "wait for the move of %s, which goes on: %w", ref, context.Cause(ctx))
		}
	}
}

// calledOff says why a move ends after its copy ahead, or returns nil. A program must not stop for a
// node that can't get its data.
func calledOff(v *state.View, p state.Placement, copyErr error) error {
	if in, ok := v.Instance(p.Ref); ok && in.Generation >= p.Generation && (in.Node != p.Node || copyErr != nil) {
		return api.Errorf(api.CodeConflict, "move %s: a failover, a restore or another move came first: 'ten ps' shows where it is", p.Ref)
	}
	switch code := api.CodeOf(copyErr); code {
	case api.CodeDiskFull:
		return api.Errorf(api.CodeConflict, "move %s: it stays where it is: %w: free space on the new node, or choose another", p.Ref, copyErr)
	case api.CodeUnavailable:
		return api.Errorf(code, "move %s: it stays where it is, because the old or the new node does not answer: see 'ten nodes'", p.Ref)
	default:
		return nil
	}
}

// arrived reports whether a moved instance has its data, and serves or rests. No error has
// CodeUnavailable, which tells a client that nothing has happened.
func arrived(v *state.View, p state.Placement) (bool, error) {
	in, ok := v.Instance(p.Ref)
	switch {
	case !ok:
		return false, api.Errorf(api.CodeConflict, "move %s: it was removed meanwhile", p.Ref)
	case in.Generation < p.Generation:
		return false, nil
	case in.Node != p.Node:
		return false, api.Errorf(api.CodeConflict, "move %s: it was placed elsewhere meanwhile: 'ten ps' shows where", p.Ref)
	}
	for _, id := range []string{in.Node, in.DataAt()} {
		if n, ok := v.Node(id); ok && n.Status == api.NodeDown {
			return false, api.Errorf(api.CodeConflict, "move %s: node %s went down meanwhile: 'ten ps' shows what became of the instance", p.Ref, n.Name)
		}
	}
	o := in.Observed
	if o == nil || in.DataAt() != in.Node {
		return in.DataAt() == in.Node && in.Desired != api.DesiredRunning, nil
	}
	if o.Generation == in.Generation && o.State == api.StateFailed {
		return false, api.Errorf(api.CodeFailed, "start %s on its new node: %s", p.Ref, o.Reason)
	}
	return o.State == api.StateAsleep || o.State == api.StateStopped || o.Generation == in.Generation && o.State.Serving(), nil
}
