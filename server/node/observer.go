package node

import (
	"context"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/accesslog"
	"github.com/tenement-fleet/tenement/proxy/traces"
	"github.com/tenement-fleet/tenement/proxy/visit"
	"github.com/tenement-fleet/tenement/server/peers"
)

// observedWait is how long a node that closes waits for the requests that it has cut off.
const observedWait = 100 * time.Millisecond

// observers look at finished requests. They outlive Release, as the requests do.
type observers struct {
	hook       *visit.Observer // nil without traces and access log
	startPhase func(ref api.Ref, name string, began, ended time.Time)
	closers    []func()
}

func (n *Node) openObservers(ctx context.Context, opts Config) error {
	o, hook := &n.observers, new(visit.Observer)
	if a := n.cfg.AccessLog; a.Path != "" {
		l, err := accesslog.Open(accesslog.Config{Path: a.Path, Format: a.Format, MaxSize: int64(a.MaxSize), Logger: n.log, Registerer: n.registry})
		if err != nil {
			return err
		}
		o.hook, hook.Log, o.closers = hook, l.Add, append(o.closers, l.Close)
	}
	if c := n.cfg.Traces; c.Endpoint != "" {
		t, err := traces.Open(ctx, traces.Config{
			Endpoint: c.Endpoint, Sampling: traces.Sampling{Ratio: c.Ratio, ParentBased: c.ParentBased, Asked: c.Asked, Wakes: c.Wakes},
			Node: peers.NodeName(n.cfg), NodeID: n.consensus.ID(), Version: opts.Version, Logger: n.log, Registerer: n.registry,
		})
		if err != nil {
			return err
		}
		o.hook, hook.Tracer, o.startPhase, o.closers = hook, t, t.NotePhase, append(o.closers, t.Close)
	}
	return nil
}

// closeObservers passes on the last lines and spans. It takes about a third of a second at most.
func (n *Node) closeObservers() {
	if n.proxy != nil {
		n.proxy.AwaitObserved(observedWait)
	}
	var wg sync.WaitGroup
	for _, f := range n.observers.closers {
		wg.Go(f)
	}
	wg.Wait()
	n.observers.closers = nil
}
