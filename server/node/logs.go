package node

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/peering"
)

// allLogs implements httpapi.Logs for all nodes.
type allLogs struct{ *peering.Cluster }

// queryWait bounds the wait for one node's logs.
const queryWait = 5 * time.Second

// Query returns the newest entries of all nodes that answer, by time. After is a position in one
// node's log, so it limits the query to this node.
func (l allLogs) Query(ctx context.Context, q api.LogQuery) ([]api.LogEntry, error) {
	own, err := l.Here.Logs.Query(ctx, q)
	if err != nil || len(l.Others()) == 0 || q.After > 0 {
		return own, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryWait)
	defer cancel()
	byNode := peering.QueryLogs.Gather(ctx, l.Cluster, q)
	byNode[l.ID()] = own
	var all []api.LogEntry
	for node, entries := range byNode {
		for _, e := range entries {
			e.Node = node
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b api.LogEntry) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node)) })
	if q.Limit > 0 && len(all) > q.Limit {
		all = all[len(all)-q.Limit:]
	}
	return all, nil
}

// Follow implements httpapi.Logs: the entries of all nodes as they come.
func (l allLogs) Follow(ctx context.Context, q api.LogQuery) iter.Seq2[api.LogEntry, error] {
	nodes := l.Others()
	if len(nodes) == 0 || q.After > 0 {
		return l.Here.Logs.Follow(ctx, q)
	}
	return func(yield func(api.LogEntry, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		type item struct {
			entry api.LogEntry
			err   error
		}
		items := make(chan item)
		done := make(chan struct{}, len(nodes)+1)
		follow := func(id string, from iter.Seq2[api.LogEntry, error]) {
			defer func() { done <- struct{}{} }()
			for e, err := range from {
				e.Node = id
				select {
				case items <- item{e, err}:
				case <-ctx.Done():
					return
				}
			}
		}
		go follow(l.ID(), l.Here.Logs.Follow(ctx, q))
		for _, id := range nodes {
			go follow(id, l.Client.Follow(ctx, id, q))
		}
		left := len(nodes) + 1
		defer func() {
			cancel()
			for ; left > 0; left-- {
				<-done
			}
		}()
		for left > 0 {
			select {
			case <-done:
				left--
			case i := <-items:
				if i.err != nil && i.entry.Node != l.ID() {
					continue // a node that is gone; the others go on
				}
				if !yield(i.entry, i.err) {
					return
				}
			}
		}
	}
}
