package node

import (
	"context"
	"fmt"
	"maps"
	"os/user"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/server/auth"
	"github.com/tenement-fleet/tenement/server/history"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// historyWait bounds the wait for another node's records. A node that is known to be away gets
	// a share of the wait: without a leader, nobody notes that it is back.
	historyWait = 3 * time.Second
	awayShare   = 6
	// leaderlessAfter is how long a node is without a leader before it records that. An election is shorter.
	leaderlessAfter = 10 * time.Second
)

// openHistory comes first, so that it sees the replay of the log and the end of the last program.
func (n *Node) openHistory(_ context.Context, opts Config) error {
	n.began = opts.Start
	n.history = history.Open(history.Config{ //nolint:contextcheck // Close ends it
		Dir: n.path("history"), MaxAge: n.cfg.HistoryMaxAge.Std(), MaxSize: n.cfg.HistoryMaxSize, Logger: n.log, Now: opts.Now,
	})
	n.onClose(func() error { n.history.Close(); return nil })
	return nil
}

func (n *Node) nodeName(id string) string {
	if node, ok := n.consensus.View().Node(id); ok {
		return node.Name
	}
	return id
}

// record keeps something that has happened on this node.
func (n *Node) record(r api.Record) {
	r.Node = n.nodeName(n.consensus.ID())
	n.history.Add(history.Entry{Record: r})
}

// nameOf returns what the history calls the sender of a request.
func (n *Node) nameOf(p auth.Principal) string {
	if p.TokenID == "" {
		return localName(p) + " on " + n.nodeName(n.consensus.ID())
	}
	name := "token " + p.TokenID
	if t, ok := n.consensus.View().Token(p.TokenID); ok && t.Description != "" {
		name = t.Description + " (" + name + ")"
	}
	if p.Remote != "" {
		name += " from " + p.Remote
	}
	return name
}

// localName names the user at the admin socket, which only root and the server's own user can open.
func localName(p auth.Principal) string {
	if !p.Local {
		return p.Actor()
	}
	uid := fmt.Sprint(p.UID)
	if uid == "0" {
		return "user root"
	}
	if own, err := user.Current(); err == nil && own.Uid == uid { // it reads the name once
		return "user " + own.Username
	}
	return "user " + uid
}

// Start says why a node is opened.
type Start int

// The reasons to open a node.
const (
	StartFresh   Start = iota
	StartReload        // this process replaces another one
	StartResumed       // the process that was to replace this one has failed
)

func (s Start) record(at time.Time) api.Record {
	switch s {
	case StartReload:
		return api.Record{At: at, Kind: "reloaded", Text: "ten has read its configuration again, for a reload or an upgrade"}
	case StartResumed:
		return api.Record{At: at, Kind: "resumed", Text: "ten goes on as before, because a reload or an upgrade has failed"}
	default:
		return api.Record{At: at, Kind: "started", Text: "ten has started on this server"}
	}
}

func actorName(ctx context.Context) string { return consensus.ActorOf(ctx).Name }

// recordLeaders records this node's start, and then who leads. Every node records an election that it
// has seen, so the record outlives that leader.
func (n *Node) recordLeaders(ctx context.Context) {
	self := n.consensus.ID()
	n.record(n.began.record(n.now()))
	var known uint64 // the last term with a leader
	var leaderless <-chan time.Time
	for lost := false; ; {
		changed := n.consensus.LeaderChanged()
		id, _, ok := n.consensus.Leader()
		switch term := n.consensus.Term(); {
		case !ok && !lost:
			leaderless = time.After(leaderlessAfter)
		case ok:
			if name := n.nodeName(id); term != known && (known != 0 || id == self) {
				r := api.Record{At: n.now(), Kind: "leader", Node: name, Text: "it leads the cluster now"}
				n.history.Add(history.Entry{Record: r, Key: "leader " + id + " " + strconv.FormatUint(term, 10)})
			}
			known, leaderless = term, nil
		}
		lost = !ok
		select {
		case <-changed:
		case <-leaderless:
			text := fmt.Sprintf("it has known no leader for %s, so it can change nothing", leaderlessAfter)
			n.record(api.Record{At: n.now(), Kind: "leaderless", Text: text})
		case <-ctx.Done():
			return
		}
	}
}

// allHistory implements httpapi.History and peering.History.
type allHistory struct{ n *Node }

// Entries implements peering.History.
func (h allHistory) Entries(ctx context.Context, q api.RecordQuery) ([]history.Entry, error) {
	return h.n.history.Query(ctx, q)
}

// Record implements httpapi.History.
func (h allHistory) Record(ctx context.Context, r api.Record) {
	r.Actor = actorName(ctx)
	h.n.record(r)
}

// Query implements httpapi.History.
func (h allHistory) Query(ctx context.Context, q api.RecordQuery) api.Records {
	answers, silent := askEveryNode(ctx, h.n, historyWait, peering.QueryHistory, q)
	var parts [][]history.Entry
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		parts = append(parts, answers[name])
	}
	out := api.Records{Records: []api.Record{}, Silent: slices.Sorted(maps.Keys(silent))}
	for _, e := range history.Merge(q.Limit, parts...) {
		out.Records = append(out.Records, e.Record)
	}
	return out
}

// askEveryNode runs a call on all nodes at once, also on those that are said to be down. It returns the
// answers and the errors by the nodes' names.
func askEveryNode[In, Out any](ctx context.Context, n *Node, wait time.Duration, call peering.Call[In, Out], in In) (map[string]Out, map[string]error) {
	answers, silent := map[string]Out{}, map[string]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range n.consensus.View().Nodes() {
		wait := wait
		if !node.Reachable() && node.ID != n.consensus.ID() {
			wait /= awayShare
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			out, err := call.At(ctx, n.calls, node.ID, in)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[node.Name] = err
			} else {
				answers[node.Name] = out
			}
		})
	}
	wg.Wait()
	return answers, silent
}
