package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// benchFleetWrites changes weights through a follower, in turns with bare raft.Apply on the
// leader of three servers on the same disk.
func benchFleetWrites(ctx context.Context, b *bench) error {
	r, closeRaft, err := bareRaft(ctx, fleetSize)
	if err != nil {
		return err
	}
	defer closeRaft()
	f, err := b.startFleet(ctx, b.helloTable())
	if err != nil {
		return err
	}
	defer f.stop()
	_, followers, err := f.leader(ctx)
	if err != nil {
		return err
	}
	for c := range writeClients {
		if err := put(ctx, followers[0].client.PutInstance, instance(api.Ref{Service: "app", ID: fmt.Sprint("w", c)}, api.DesiredAsleep)); err != nil {
			return err
		}
	}
	write := func(client int, serial int64, body []byte) (string, []byte) {
		// Never what it was: a put of that costs no write.
		body = strconv.AppendInt(append(body, `{"weight":`...), serial%(api.MaxWeight+1), 10)
		return "/api/instances/app:w" + strconv.Itoa(client) + "/weight", append(body, '}')
	}
	for _, clients := range []int{1, writeClients} {
		bar := map[int]float64{1: 500, writeClients: 4000}[clients]
		bare, through, ratio, err := b.raceWrites(ctx, clients, r.apply, f.nodes, followers[0], write)
		if err != nil {
			return err
		}
		fmt.Printf("%2d clients: bare raft Apply     %s, clients included\n%2d clients: through a follower  %s on all three: %.2f × bare (bar %.0f/s: %s)\n",
			clients, bare, clients, through, ratio, bar, met(middle(through.rates) >= bar))
	}
	return nil
}

// startThrough starts a fleet with one instance. The target is a server that does not have the instance,
// and its processes are that server and the one that has.
func (b *bench) startThrough(ctx context.Context, env []string) (t *target, err error) {
	f, err := b.newFleet(b.backendTable())
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.stop()
		}
	}()
	for _, n := range f.nodes { // requests need not wait until all servers vote
		n.env = append(n.env, env...)
		if err := n.start(ctx); err != nil {
			return nil, err
		}
	}
	ref := api.Ref{Service: "app", ID: "x"}
	if err := put(ctx, f.nodes[0].client.PutInstance, instance(ref, api.DesiredRunning)); err != nil {
		return nil, err
	}
	if err := f.each(f.nodes, func(n *node) error { return n.serves(ctx, ref) }); err != nil {
		return nil, err
	}
	owner, others, err := f.owner(ctx, ref)
	if err != nil {
		return nil, err
	}
	t = &target{addr: others[0].addr(), pids: []int{others[0].cmd.Process.Pid, owner.cmd.Process.Pid}, stop: f.stop}
	return t, t.settle(ctx)
}

// owner returns the server that an instance is placed on and the others.
func (f *fleet) owner(ctx context.Context, ref api.Ref) (owner *node, others []*node, err error) {
	for _, n := range f.nodes {
		self, err := n.client.Node(ctx)
		if err != nil {
			return nil, nil, err
		}
		i, err := n.client.Instance(ctx, ref)
		if err != nil {
			return nil, nil, err
		}
		if i.Node == self.ID {
			owner = n
		} else {
			others = append(others, n)
		}
	}
	if owner == nil {
		return nil, nil, fmt.Errorf("find %s: it is on no node", ref)
	}
	return owner, others, nil
}

// benchFleetIdle looks at three servers that have nothing to do.
func benchFleetIdle(ctx context.Context, b *bench) error {
	f, err := b.startFleet(ctx, b.helloTable())
	if err != nil {
		return err
	}
	defer f.stop()
	leader, _, err := f.leader(ctx)
	if err != nil {
		return err
	}
	idle := time.Duration(float64(time.Minute) * b.scale)
	time.Sleep(idle / 2) // let the start's garbage go
	before := map[*node]time.Duration{}
	for _, n := range f.nodes {
		before[n] = cpuTime(n.processes())
	}
	time.Sleep(idle)
	var memory []int64
	for _, n := range f.nodes {
		pids := n.processes()
		var resident int64
		for _, pid := range pids {
			resident += rss(pid)
		}
		memory = append(memory, resident)
		role := "follower"
		if n == leader {
			role = "leader"
		}
		fmt.Printf("%-8s  RSS %d MB, idle CPU %.2f %% of a core\n", role, resident>>20, 100*(cpuTime(pids)-before[n]).Seconds()/idle.Seconds())
	}
	fmt.Printf("most: RSS %d MB (bar 60 MB: %s)\n", slices.Max(memory)>>20, met(slices.Max(memory) <= 60<<20))
	return nil
}
