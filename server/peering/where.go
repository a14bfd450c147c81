package peering

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Viewer is this node's copy of the replicated state.
type Viewer interface {
	ID() string
	View() *state.View
}

// State tells where a call has to run. [consensus.Node] implements it.
type State interface {
	Viewer
	IsLeader() bool
	Leader() (id, address string, ok bool)
}

// Cluster is all the nodes that a call can run on.
type Cluster struct {
	State
	Here   Config  // runs the calls for this node, without a connection
	Client *Client // reaches the other nodes
}

// Others returns the ids of the other nodes that are reachable.
func (cl *Cluster) Others() (ids []string) {
	for n := range cl.View().Nodes() {
		if n.ID != cl.ID() && n.Reachable() {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func (cl *Cluster) nameOf(id string) string {
	if n, ok := cl.View().Node(id); ok {
		return n.Name
	}
	return id
}

// At runs the call on a node, which may be this one.
func (c Call[In, Out]) At(ctx context.Context, cl *Cluster, node string, in In) (Out, error) {
	if node == cl.ID() {
		return c.run(ctx, request{&cl.Here, node}, in)
	}
	return c.Send(ctx, cl.Client.To(node), in)
}

// LeaderCall runs on the leader.
type LeaderCall[In, Out any] struct{ Call[In, Out] }

func atLeader[In, Out any](pattern string, who access, f function[In, Out]) LeaderCall[In, Out] {
	return LeaderCall[In, Out]{atNode(pattern, who, f)}
}

// The attempts of a call at the leader outlast an election.
const (
	leaderTries = 20
	leaderPause = 250 * time.Millisecond
)

// Do runs the call on the leader. It repeats only attempts that certainly had no effect.
func (c LeaderCall[In, Out]) Do(ctx context.Context, cl *Cluster, in In) (Out, error) {
	for try := 1; ; try++ {
		out, err := c.Try(ctx, cl, in)
		err = consensus.Unavailable(err)
		again := errors.Is(err, consensus.ErrNotLeader) || errors.Is(err, consensus.ErrNotSent)
		if !again || try == leaderTries || !within.Pause(ctx, leaderPause) {
			return out, err
		}
	}
}

// Try is Do with one attempt.
func (c LeaderCall[In, Out]) Try(ctx context.Context, cl *Cluster, in In) (Out, error) {
	if cl.IsLeader() {
		return c.At(ctx, cl, cl.ID(), in)
	}
	return c.PassOn(ctx, cl, in)
}

// PassOn is Try for a node that has found that it does not lead.
func (c LeaderCall[In, Out]) PassOn(ctx context.Context, cl *Cluster, in In) (none Out, _ error) {
	id, _, ok := cl.Leader()
	if !ok || id == cl.ID() {
		return none, &nothingDone{unavailable("there is no leader at the moment"), consensus.ErrNotLeader}
	}
	return c.At(ctx, cl, id, in)
}

func unavailable(format string, args ...any) error {
	return &api.Error{Code: api.CodeUnavailable, RetryAfter: api.Seconds(1), Message: fmt.Sprintf(format, args...)}
}

// OwnerCall runs on the node that has an instance.
type OwnerCall[In api.Ref | Named, Out any] struct{ Call[In, Out] }

func atOwner[In api.Ref | Named, Out any](pattern string, who access, f function[In, Out]) OwnerCall[In, Out] {
	return OwnerCall[In, Out]{atNode(pattern, who, f)}
}

func refOf[In api.Ref | Named](in In) api.Ref {
	if named, ok := any(in).(Named); ok {
		return named.Ref
	}
	return any(in).(api.Ref)
}

// Do waits until the instance is placed, and runs the call on its node.
func (c OwnerCall[In, Out]) Do(ctx context.Context, cl *Cluster, in In) (none Out, _ error) {
	node, _, err := AwaitOwner(ctx, cl, refOf(in))
	if err != nil {
		return none, err
	}
	return c.At(ctx, cl, node, in)
}

// At runs the call on a node that has, or had, the instance. Another node's error names that node.
func (c OwnerCall[In, Out]) At(ctx context.Context, cl *Cluster, node string, in In) (Out, error) {
	out, err := c.Call.At(ctx, cl, node, in)
	if err == nil || node == cl.ID() {
		return out, err
	}
	if _, ok := errors.AsType[*api.Error](err); ok {
		return out, fmt.Errorf("on node %s: %w", cl.nameOf(node), err)
	}
	return out, cl.unreached(refOf(in), node, err)
}

// unreached tells a user that the node of an instance has not answered. The kind of a failed dial
// replaces its chain of URLs and ids.
func (cl *Cluster) unreached(ref api.Ref, node string, err error) error {
	if e, ok := errors.AsType[*transport.Error](err); ok && e.Dial && e.Kind != "" {
		err = e.Kind
	}
	return unavailable("reach instance %s on node %s: %v; 'ten nodes' shows whether that node is up", ref, cl.nameOf(node), err)
}

// AwaitOwner waits until an instance is placed. It returns the node, and an index at which the
// state has that placement.
func AwaitOwner(ctx context.Context, s Viewer, ref api.Ref) (node string, index uint64, err error) {
	for {
		v := s.View()
		in, ok := v.Instance(ref)
		if !ok {
			return "", 0, api.Errorf(api.CodeNotFound, "find instance %s: there is none", ref)
		}
		if in.Node != "" {
			return in.Node, v.Index(), nil
		}
		select {
		case <-v.Changed():
		case <-ctx.Done():
			return "", 0, api.Errorf(api.CodeTimeout, "wait for instance %s: it is not placed yet, 'ten plan' says why: %w", ref, context.Cause(ctx))
		}
	}
}

// ListCall runs on every reachable node. Each node answers with its part of a list.
type ListCall[In, Item any] struct{ Call[In, []Item] }

func everywhere[In, Item any](pattern string, who access, f function[In, []Item]) ListCall[In, Item] {
	return ListCall[In, Item]{atNode(pattern, who, f)}
}

// Do runs the call on one node after the other, this one first. It stops at the first error, and
// returns the items so far with it.
func (c ListCall[In, Item]) Do(ctx context.Context, cl *Cluster, in In) ([]Item, error) {
	return c.DoEach(ctx, cl, func(string) (In, bool) { return in, true })
}

// DoEach is Do with an input for each node. It skips the nodes for which input returns false.
func (c ListCall[In, Item]) DoEach(ctx context.Context, cl *Cluster, input func(node string) (In, bool)) (all []Item, _ error) {
	for _, node := range append([]string{cl.ID()}, cl.Others()...) {
		in, ok := input(node)
		if !ok {
			continue
		}
		items, err := c.At(ctx, cl, node, in)
		all = append(all, items...)
		if err != nil && node != cl.ID() && api.CodeOf(err) == api.CodeInternal {
			err = api.Errorf(api.CodeUnavailable, "ask node %s what is stored there: %w", cl.nameOf(node), err)
		}
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// Gather runs the call on all other nodes at once. It returns the answers by node, and leaves out
// the nodes that fail.
func (c ListCall[In, Item]) Gather(ctx context.Context, cl *Cluster, in In) map[string][]Item {
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[string][]Item{}
	for _, node := range cl.Others() {
		wg.Go(func() {
			items, err := c.At(ctx, cl, node, in)
			if err != nil {
				cl.Here.Logger.Debug("a node does not answer", "node", node, "call", c.path, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[node] = items
		})
	}
	wg.Wait()
	return answers
}
