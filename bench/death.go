package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// benchFailover kills the leader again and again, and each time writes to the others until
// one of them accepts.
func benchFailover(ctx context.Context, b *bench) error {
	f, err := b.startFleet(ctx, b.helloTable())
	if err != nil {
		return err
	}
	defer f.stop()
	w := &writer{ref: api.Ref{Service: "app", ID: "w"}}
	if err := put(ctx, f.nodes[0].client.PutInstance, instance(w.ref, api.DesiredAsleep)); err != nil {
		return err
	}
	var took sample
	for range b.scaled(b.counts.failovers) {
		d, err := f.failover(ctx, w)
		if err != nil {
			fmt.Printf("so far %s\n", took)
			return err
		}
		took = append(took, d)
	}
	fmt.Printf("%s: %s\n", took, took.bars(2500*time.Millisecond, 5*time.Second))
	return nil
}

// writer writes another value each time: a write that changes nothing proves nothing.
type writer struct {
	ref    api.Ref
	serial atomic.Int64
}

func (w *writer) write(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := n.client.SetWeight(ctx, w.ref, int(w.serial.Add(1)%(api.MaxWeight+1)))
	return err
}

// failover returns the time from the leader's death to the next accepted write on any server. It
// starts the leader again before it returns.
func (f *fleet) failover(ctx context.Context, w *writer) (time.Duration, error) {
	leader, rest, err := f.leader(ctx)
	if err != nil {
		return 0, err
	}
	if err := poll(ctx, patience, func() error { return w.write(ctx, leader) }); err != nil {
		return 0, fmt.Errorf("write before the leader dies: %w", err)
	}
	ctx2, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	leader.halt(syscall.SIGKILL)
	accepted := make(chan time.Duration, len(rest))
	err = f.each(rest, func(n *node) error {
		err := poll(ctx2, patience, func() error { return w.write(ctx2, n) })
		if err == nil {
			accepted <- time.Since(start)
			cancel()
		}
		return err
	})
	if len(accepted) == 0 {
		return 0, err
	}
	took := <-accepted
	if err := leader.start(ctx); err != nil {
		return 0, err
	}
	return took, f.waitVoting(ctx)
}

// benchNodeDeath kills a node with all that it runs, again and again: followers first, then
// leaders.
func benchNodeDeath(ctx context.Context, b *bench) error {
	f, err := b.startFleet(ctx, b.helloTable())
	if err != nil {
		return err
	}
	defer f.stop()
	round := 0
	for _, leads := range []bool{false, true} {
		var first, all sample
		for range b.scaled(b.counts.deaths) {
			took, err := f.loseNode(ctx, leads, fmt.Sprint("r", round))
			if err != nil {
				fmt.Printf("so far %s\n", all)
				return err
			}
			round++
			first, all = append(first, slices.Min(took)), append(all, slices.Max(took))
		}
		who := "a follower"
		if leads {
			who = "the leader"
		}
		fmt.Printf("%s: first instance served  %s\n%s: all instances served   %s: %s\n",
			who, first, who, all, all.bars(5*time.Second, 10*time.Second))
	}
	return nil
}

// loseNode spreads new instances over the nodes and kills one node. For each of that node's
// instances it returns the time until another node served it. Then it starts the node again.
func (f *fleet) loseNode(ctx context.Context, leads bool, name string) (sample, error) {
	victim, rest, err := f.leader(ctx)
	if err != nil {
		return nil, err
	}
	if !leads {
		victim, rest = rest[0], []*node{victim, rest[1]}
	}
	refs, err := rest[0].replicas(ctx, name, 2*fleetSize)
	if err != nil {
		return nil, err
	}
	if err := f.serveAll(ctx, refs); err != nil {
		return nil, err
	}
	lost, err := victim.holds(ctx, name)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	victim.die()
	took, errs := make(sample, len(lost)), make([]error, len(lost))
	var wg sync.WaitGroup
	for i, ref := range lost {
		wg.Go(func() {
			errs[i] = rest[i%len(rest)].serves(ctx, ref)
			took[i] = time.Since(start)
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := victim.start(ctx); err != nil {
		return nil, err
	}
	if err := f.waitVoting(ctx); err != nil {
		return nil, err
	}
	return took, f.drop(ctx, rest[0], name)
}

// holds returns the members of a fleet that are placed on the server; there must be some.
func (n *node) holds(ctx context.Context, fleet string) (refs []api.Ref, err error) {
	self, err := n.client.Node(ctx)
	if err != nil {
		return nil, err
	}
	all, err := n.client.Instances(ctx, client.InstanceQuery{Service: "app"})
	if err != nil {
		return nil, err
	}
	for _, i := range all {
		if i.Fleet == fleet && i.Node == self.ID {
			refs = append(refs, i.Ref())
		}
	}
	if len(refs) == 0 {
		return nil, fmt.Errorf("kill %s: it has none of the %d instances", n.name, len(all))
	}
	return refs, nil
}

// benchManyDeath kills a node that has every instance of a fleet, and waits until the others serve
// them all.
func benchManyDeath(ctx context.Context, b *bench) error {
	f, err := b.startFleet(ctx, b.helloTable())
	if err != nil {
		return err
	}
	defer f.stop()
	leader, rest, err := f.leader(ctx)
	if err != nil {
		return err
	}
	victim, others := rest[0], &fleet{nodes: []*node{leader, rest[1]}}
	many := api.Service{Name: "many", Command: b.hello, Isolation: api.IsolationProcess, Placement: &api.PlacementRules{
		Constraints: []api.Constraint{api.Constraint("node = " + victim.name)},
	}}
	spec := api.Fleet{Service: many.Name, Name: "f", Replicas: b.scaled(300)}
	refs := make([]api.Ref, spec.Replicas)
	for i := range refs {
		refs[i] = spec.Member(i)
	}
	if err := errors.Join(put(ctx, leader.client.PutService, &many), put(ctx, leader.client.PutFleet, &spec), f.serveAll(ctx, refs)); err != nil {
		return err
	}
	many.Placement = nil
	if err := put(ctx, leader.client.PutService, &many); err != nil {
		return err
	}
	start := time.Now()
	victim.die()
	if err := others.serveAll(ctx, refs); err != nil {
		return err
	}
	took := time.Since(start)
	bare, err := bareStorm([]string{b.hello}, leader.dir, len(refs), 4)
	if err != nil {
		return err
	}
	fmt.Printf("%d instances serve again after %.2f s (bar 10 s: %s); as many bare starts, 4 at a time: %.2f s, %.1f ×\n",
		len(refs), took.Seconds(), met(took <= 10*time.Second), bare.Seconds(), took.Seconds()/bare.Seconds())
	return nil
}
