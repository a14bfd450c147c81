package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// outcome is what one probe found.
type outcome uint8

const (
	answered outcome = iota
	silent           // nothing came in time, or no way there
	refused          // the machine says that nobody listens
	unasked          // this node could not ask: it is short of something
	leaving          // the node answers, and is about to end
	strange          // the certificate of one side was not accepted: another secret, or a wrong clock
)

// watch is what the leader knows of one node. Only its own methods change it, and they are given
// the time.
type watch struct {
	times Times
	// lost is when the node last answered, or began to be watched.
	lost time.Time
	// heard is when its machine last answered anything, even if only that nobody listens.
	heard time.Time
	// refusing is when it began to refuse; zero unless every probe since was refused.
	refusing time.Time
	failures int // since it last answered
	last     time.Time
	strange  bool // so was the last probe
}

// minFailures is how many probes must have failed. The first one after a stall of this node proves
// little.
const minFailures = 2

// stalled is the pause between two results after which the leader must suspect itself: it did not
// run for a while, and the node may have been well.
func (t Times) stalled() time.Duration { return t.ProbeTimeout + t.ProbeEvery + time.Second }

func newWatch(times Times, now time.Time) watch {
	return watch{times: times, lost: now, heard: now, last: now}
}

// note notes the outcome of a probe that ended at now.
func (w *watch) note(o outcome, now time.Time) {
	if now.Sub(w.last) > w.times.stalled() {
		w.lost, w.heard, w.refusing, w.failures = now, now, time.Time{}, 0
	}
	w.last = now
	if o != silent && o != strange {
		w.heard = now
	}
	w.strange = o == strange
	switch o {
	case answered:
		w.lost, w.refusing, w.failures = now, time.Time{}, 0
		return
	case unasked: // nothing is known of the node
		w.lost, w.refusing = now, time.Time{}
		return
	case silent, leaving, strange:
		w.refusing = time.Time{}
	case refused:
		if w.refusing.IsZero() {
			w.refusing = now
			if w.failures == 0 {
				w.refusing = w.lost // the process may have ended right after the last answer
			}
		}
	}
	w.failures++
}

// verdict returns why the node is down, and since when it has not answered; "" while it is not
// down. People read the reason hours later, so it is in the past tense.
func (w *watch) verdict(left bool, now time.Time) (reason string, since time.Time) {
	if w.failures < minFailures {
		return "", time.Time{}
	}
	away, quiet := now.Sub(w.lost), now.Sub(w.heard)
	switch {
	case w.strange && away >= w.times.Silent:
		return "has another secret than the cluster, or one clock is wrong: its log says what to do", w.lost
	case left && quiet >= w.times.Silent: // the machine itself is off
		return fmt.Sprintf("left, and its machine did not answer for %s", quiet.Round(100*time.Millisecond)), w.heard
	case left && away < w.times.Left:
		return "", time.Time{}
	case left:
		return fmt.Sprintf("left %s ago and did not come back", away.Round(time.Second)), w.lost
	case !w.refusing.IsZero() && now.Sub(w.refusing) >= w.times.Refused:
		return fmt.Sprintf("refused connections for %s", now.Sub(w.refusing).Round(100*time.Millisecond)), w.refusing
	case away >= w.times.Silent:
		return fmt.Sprintf("did not answer for %s", away.Round(100*time.Millisecond)), w.lost
	default:
		return "", time.Time{}
	}
}

// watchNodes probes every other node until ctx ends or a status can't be stored.
func watchNodes(ctx context.Context, cfg Config, clock clock) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	watchers := make(map[string]context.CancelFunc)
	for {
		v := cfg.Cluster.View()
		for n := range v.Nodes() {
			if n.ID == cfg.Cluster.ID() {
				if err := markSelfUp(ctx, cfg, clock, n); err != nil {
					return err
				}
				continue
			}
			if watchers[n.ID] != nil {
				continue
			}
			one, stop := context.WithCancel(ctx)
			watchers[n.ID] = stop
			wg.Go(func() {
				if err := guarded(func() error { return watchNode(one, cfg, clock, n.ID) }); err != nil {
					cancel(err)
				}
			})
		}
		for id, stop := range watchers {
			if _, ok := v.Node(id); !ok {
				stop()
				delete(watchers, id)
			}
		}
		if err := nodesChange(ctx, v, cfg.Cluster); err != nil {
			return err
		}
	}
}

// markSelfUp notes that the leader's own node is up, if an earlier leader found it down.
func markSelfUp(ctx context.Context, cfg Config, clock clock, n *api.Node) error {
	if n.Reachable() {
		return nil
	}
	return cfg.Cluster.SetNodeStatus(ctx, state.NodeStatus{ID: n.ID, Status: api.NodeUp, At: clock.now(), Since: n.StatusSince})
}

// nodesPause bounds how often the leader looks for new nodes: the state changes all the time.
const nodesPause = 200 * time.Millisecond

func nodesChange(ctx context.Context, v *state.View, c Cluster) error {
	if err := pause(ctx, nodesPause); err != nil {
		return err
	}
	select {
	case <-v.Changed():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// watchNode probes one node and stores its status.
func watchNode(ctx context.Context, cfg Config, clock clock, id string) error {
	now := time.Now()
	w := newWatch(cfg.Times, now)
	if previous, contact := cfg.Cluster.PreviousLeader(); previous == id && !contact.IsZero() && now.Sub(contact) < cfg.Times.Silent {
		// It led until a moment ago, and this node heard from it as often as a leader would
		// have. So the watch can begin at the last contact.
		w.lost, w.heard = contact, contact
	}
	tick := time.NewTicker(cfg.Times.ProbeEvery)
	defer tick.Stop()
	for {
		// The node is read before it is asked. The answer is older than what the node says
		// meanwhile, for instance that it leaves.
		asked, known := cfg.Cluster.View().Node(id)
		o := probe(ctx, cfg, id)
		if ctx.Err() != nil {
			return nil
		}
		w.note(o, time.Now())
		if known && o != unasked {
			if err := storeStatus(ctx, cfg, clock, asked, &w); err != nil {
				return err
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func probe(ctx context.Context, cfg Config, id string) outcome {
	ctx, cancel := context.WithTimeout(ctx, cfg.Times.ProbeTimeout)
	defer cancel()
	switch err := cfg.Prober.Ping(ctx, id); {
	case err == nil:
		return answered
	case api.IsShortage(err):
		return unasked
	case errors.Is(err, ErrRefused):
		return refused
	case errors.Is(err, ErrLeaving):
		return leaving
	case errors.Is(err, ErrStranger):
		return strange
	default:
		return silent
	}
}

// storeStatus stores the node's status if it is not that of n any more. n is the node as it was
// when the last probe began; a status that was stored since then stays.
func storeStatus(ctx context.Context, cfg Config, clock clock, n *api.Node, w *watch) error {
	now := clock.now()
	status := state.NodeStatus{ID: n.ID, At: now, Since: n.StatusSince}
	reason, since := w.verdict(n.Status == api.NodeLeft, time.Now())
	switch {
	case w.failures == 0 && !n.Reachable():
		status.Status = api.NodeUp
	case reason != "" && n.Status != api.NodeDown:
		status.Status, status.Reason = api.NodeDown, reason
		// The time until the verdict is part of the grace.
		status.Deadline = now.Add(cfg.Times.Grace)
		if passed := time.Since(since) - cfg.Times.Refused; passed > 0 && !w.refusing.IsZero() {
			status.Deadline = now.Add(max(0, cfg.Times.Grace-passed))
		}
	default:
		return nil
	}
	cfg.Logger.Info("node is "+string(status.Status), "node", n.ID, "name", n.Name, "reason", reason)
	return cfg.Cluster.SetNodeStatus(ctx, status)
}
