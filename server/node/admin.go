package node

import (
	"context"
	"crypto/rand"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/gossip"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/peering"
)

// admin implements httpapi.Members: what operators do with the cluster's servers.
type admin struct{ *Node }

// statusWait bounds the wait for other nodes' answers to a probe.
const statusWait = time.Second

// known returns what this node knows of the cluster without asking another.
func (a admin) known() api.ClusterStatus {
	v := a.consensus.View()
	leader, _, _ := a.consensus.Leader()
	asOf, stale := a.consensus.Stale()
	out := api.ClusterStatus{
		ID: a.consensus.ClusterID(), Node: a.consensus.ID(), Leader: leader, Index: v.Index(), Stale: stale, AsOf: asOf, Members: []api.Member{},
	}
	roles := a.roles()
	for n := range v.Nodes() {
		one := api.Member{Node: *n, Role: roles[n.ID], Instances: v.InstanceCountOn(n.ID)}
		a.addGossip(&one)
		out.Members = append(out.Members, one)
	}
	return out
}

// Status implements httpapi.Members. It combines the state with a fresh probe of each node.
func (a admin) Status(ctx context.Context) api.ClusterStatus {
	out := a.known()
	var asking sync.WaitGroup
	asking.Go(func() { out.StoreProblems = a.bundles.ClusterProblems(ctx, statusWait) })
	var lacking []api.Health
	asking.Go(func() { lacking = a.replicas.ClusterProblems(ctx, statusWait) })
	var closed []api.Health
	asking.Go(func() { closed = a.clusterPortProblems(ctx) })
	a.addProbes(ctx, out.Members)
	asking.Wait()
	out.StoreProblems = append(out.StoreProblems, closed...)
	out.StoreProblems = append(out.StoreProblems, a.backups.Problems()...)
	out.StoreProblems = append(out.StoreProblems, lacking...)
	out.StoreProblems = append(out.StoreProblems, a.certificates.Problems()...)
	out.StoreProblems = append(out.StoreProblems, a.alerts.Problems()...)
	return out
}

func (a admin) roles() map[string]api.MemberRole {
	out := make(map[string]api.MemberRole)
	for _, r := range a.consensus.Members() {
		switch {
		case r.Leader:
			out[r.ID] = api.MemberLeader
		case r.Voter:
			out[r.ID] = api.MemberVoter
		default:
			out[r.ID] = api.MemberNonvoter
		}
	}
	return out
}

func (a admin) addGossip(one *api.Member) {
	one.Gossip = "unknown"
	g := a.peers.Gossip.Load()
	if g == nil {
		return
	}
	seen, ok := g.Member(one.ID)
	if at, err := netip.ParseAddrPort(one.GossipAddress); !ok || err == nil && at != seen.GossipAddr {
		return // gossip still has the node's old address
	}
	one.Gossip, one.GossipReason, one.GossipSince = string(seen.State), seen.Reason, seen.Since
	if seen.State == gossip.StateAlive && one.GossipReason == "" {
		one.GossipSince = time.Time{}
	}
}

// addProbes fills in the index, the disk and the clock of each node that answers in time.
func (a admin) addProbes(ctx context.Context, all []api.Member) {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var clocks []reading
	for i := range all {
		one := &all[i]
		if one.ID == a.consensus.ID() {
			one.Index = a.consensus.Index()
			mu.Lock()
			clocks = append(clocks, reading{node: one})
			mu.Unlock()
			if a.consensus.DiskFull() {
				one.Behind = noRoom
			}
			continue
		}
		if !one.Reachable() {
			continue
		}
		wg.Go(func() {
			asked := a.now()
			if pong, err := a.peers.Client.Ping(ctx, one.ID); err == nil {
				if !pong.Time.IsZero() { // older versions send no time
					mu.Lock()
					clocks = append(clocks, readClock(one, pong, asked, a.now()))
					mu.Unlock()
				}
				one.Index = pong.Index
				if pong.DiskFull { // the leader needs some seconds to note it
					one.Behind = noRoom
				}
			}
		})
	}
	wg.Wait()
	markWrongClocks(clocks)
	var newest uint64
	for _, one := range all {
		newest = max(newest, one.Index)
	}
	for i := range all {
		if all[i].Index > 0 {
			all[i].Lag = newest - all[i].Index
		}
	}
}

// Eligibility implements httpapi.Members.
func (a admin) Eligibility(ctx context.Context, id string, e api.Eligibility, ifMatch *uint64) (*api.Node, error) {
	return a.consensus.SetNode(ctx, id, e, ifMatch)
}

// Remove implements httpapi.Members.
func (a admin) Remove(ctx context.Context, id string, force bool) error {
	_, err := peering.RemoveMember.Do(ctx, a.calls, peering.Removal{Node: id, Force: force})
	if err != nil && id == a.consensus.ID() && a.awaitRemoval(ctx) {
		return nil // the leader cut the connection before its answer arrived
	}
	return err
}

// removedWait is how long this node may take to hear that it was removed.
const removedWait = 2 * time.Second

// awaitRemoval waits briefly for this node to learn of its removal, and reports whether it did.
func (a admin) awaitRemoval(ctx context.Context) bool {
	select {
	case <-a.Done():
	case <-time.After(removedWait):
	case <-ctx.Done():
	}
	return errors.Is(a.Err(), errRemoved)
}

// Promote implements httpapi.Members.
func (a admin) Promote(ctx context.Context, id string) error {
	return peering.Err(peering.Promote.Do(ctx, a.calls, id))
}

// Plan implements httpapi.Members. It refuses a service that PutService would refuse. Only the leader
// knows the leases, so a follower counts them all as running.
func (a admin) Plan(ctx context.Context, r api.PlanRequest) (api.PlanResult, error) {
	if r.Service != nil {
		if err := (cluster{Node: a.consensus, able: a.able}).checkRunnable(r.Service); err != nil {
			return api.PlanResult{}, err
		}
	}
	v := a.checkDisks(ctx, a.consensus.View(), r.Drain...)
	plan, err := schedule.Explain(v, a.now().UTC(), endedLeases{a.consensus}, r)
	if err != nil || len(r.Lose) == 0 {
		return plan, err
	}
	if why := noQuorum(v.Nodes(), a.roles(), r.Lose); why != "" {
		return withoutQuorum(plan, why, r.Lose), nil
	}
	return plan, nil
}

// endedLeases implements schedule.Leases.
type endedLeases struct{ *consensus.Node }

// Ended implements schedule.Leases.
func (l endedLeases) Ended(id string, now time.Time) bool { return l.LeaseEnded(id, now) }

// maxTokenAddresses is how many servers a join token names.
const maxTokenAddresses = 8

// CreateJoinToken implements httpapi.Members. The token holds a ticket, never the secret.
func (a admin) CreateJoinToken(ctx context.Context, r api.JoinTokenRequest) (api.CreatedJoinToken, error) {
	v, err := a.consensus.ConsistentView(ctx)
	if err == nil {
		err = checkRotation(v, "create join token")
	}
	if err != nil {
		return api.CreatedJoinToken{}, err
	}
	ticket, err := secret.NewTicket(rand.Reader)
	if err != nil {
		return api.CreatedJoinToken{}, err
	}
	hash := ticket.Hash()
	t := &api.JoinToken{ID: ticket.ID(), Description: r.Description, SHA256: hash[:], MaxUses: r.MaxUses}
	if r.ExpiresIn > 0 {
		t.ExpiresAt = a.now().UTC().Add(r.ExpiresIn.Std())
	}
	stored, err := a.consensus.PutJoinToken(ctx, t)
	if err != nil {
		return api.CreatedJoinToken{}, err
	}
	text, err := secret.JoinToken{Addresses: a.joinAddresses(), CA: a.peers.Keyring.CAs()[0].Fingerprint(), Ticket: ticket}.Reveal()
	if err != nil {
		return api.CreatedJoinToken{}, err
	}
	out := api.CreatedJoinToken{JoinToken: *stored, Text: text}
	out.SHA256 = nil
	return out, nil
}

// joinAddresses returns the peer addresses for a join token, this node's first.
func (a admin) joinAddresses() []string {
	out := []string{a.peers.PeerAddress()}
	for n := range a.consensus.View().Nodes() {
		if n.PeerAddress != "" && n.Reachable() && !slices.Contains(out, n.PeerAddress) && len(out) < maxTokenAddresses {
			out = append(out, n.PeerAddress)
		}
	}
	return out
}

// DeleteJoinToken implements httpapi.Members.
func (a admin) DeleteJoinToken(ctx context.Context, id string) error {
	_, err := a.consensus.DeleteJoinToken(ctx, id)
	return err
}

// consistentView returns a view that holds every write acknowledged before the call.
func (n *Node) consistentView(ctx context.Context) (httpapi.View, error) {
	v, err := n.consensus.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	return listed{v}, nil
}
