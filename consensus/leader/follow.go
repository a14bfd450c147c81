package leader

import (
	"context"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

const (
	// followEvery is the pause between two questions whether a node follows, and the time-out of
	// each.
	followEvery = 3 * time.Second
	// minBehind is how many answers in a row must say that it does not. One alone proves little: a
	// machine may be busy, a link may lose packets.
	minBehind = 3
)

// watchFollowers notes in the state which nodes answer but don't follow what the cluster decides:
// an instance placed there would never start. It runs until ctx ends, or a change can't be stored.
func watchFollowers(ctx context.Context, cfg Config) error {
	failures := map[string]int{}
	for {
		if err := pause(ctx, followEvery); err != nil {
			return err
		}
		v := cfg.Cluster.View()
		for id, why := range followers(ctx, cfg, v) {
			if why == nil {
				delete(failures, id)
			} else {
				failures[id]++
			}
			n, _ := v.Node(id)
			reason := ""
			switch {
			case why != nil && failures[id] < minBehind:
				continue
			case why != nil:
				reason = why.Error()
			}
			if n.Behind == reason || ctx.Err() != nil || v.Allows(&state.Command{NodeBehind: &state.NodeBehind{}}) != nil {
				continue // members of earlier versions could not read it
			}
			cfg.Logger.Warn("what a node has of the cluster's state has changed", "node", id, "name", n.Name, "behind", reason)
			if err := cfg.Cluster.SetNodeBehind(ctx, id, reason); err != nil && api.CodeOf(err) != api.CodeNotFound {
				return err
			}
		}
	}
}

// followers asks about all nodes that are up, in parallel. A nil error means that the node follows.
func followers(ctx context.Context, cfg Config, v *state.View) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, followEvery)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	out := map[string]error{}
	for n := range v.Nodes() {
		leads := n.ID == cfg.Cluster.ID()
		if !leads && !n.Reachable() {
			continue
		}
		asking.Go(func() {
			var err error
			if !leads {
				err = cfg.Follows(ctx, n.ID)
			}
			mu.Lock()
			defer mu.Unlock()
			out[n.ID] = err
		})
	}
	asking.Wait()
	return out
}
