package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/consensus/voters"
)

// Member is a server as Raft knows it.
type Member struct {
	ID, Address   string
	Voter, Leader bool
	// LastLog is the last entry in the server's log, and LastContact is when the server was asked
	// for it. Only the leader knows them of others. They are zero without an answer in this term.
	LastLog     uint64
	LastContact time.Time
}

// HeardOf returns when this node, as the leader, has sent the newest question that another one has
// answered. Raft asks over connections of its own.
func (n *Node) HeardOf(id string) time.Time { return n.quorum.contact(raft.ServerID(id)).at }

// Members returns the servers of the cluster, as far as this node knows.
func (n *Node) Members() []Member {
	_, leader := n.raft.LeaderWithID()
	leads := n.IsLeader()
	servers := n.servers()
	out := make([]Member, len(servers))
	for i, s := range servers {
		out[i] = Member{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter, Leader: s.ID == leader}
		switch {
		case string(s.ID) == n.id.ID:
			out[i].LastLog, out[i].LastContact = n.raft.LastIndex(), n.LastContact()
		case leads:
			c := n.quorum.contact(s.ID)
			out[i].LastLog, out[i].LastContact = c.lastLog, c.at
		}
	}
	return out
}

func (n *Node) servers() []raft.Server { return n.raft.GetConfiguration().Configuration().Servers }

func (n *Node) server(id string) (raft.Server, bool) {
	servers := n.servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	if i < 0 {
		return raft.Server{}, false
	}
	return servers[i], true
}

// configWait bounds the wait for Raft to take up a change of the members.
const configWait = 5 * time.Second

// AddMember makes a new server a member without a vote, and stores its description. Only the
// leader can. To repeat it does no harm: a member stays what it is, wherever it is now. It
// refuses the name of another node that is not down, a server that runs too old a version, and
// an address at which another member is.
func (n *Node) AddMember(ctx context.Context, node api.Node) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	node, err := completed(&node)
	if err != nil {
		return err
	}
	c := &state.Command{DescribeNode: &state.DescribeNode{Node: node}}
	n.View().Trim(c)
	res, _ := n.store.Preview(c)
	err = res.Err
	if err == nil {
		err = n.addServer(ctx, node.ID, node.PeerAddress)
	}
	if err == nil {
		_, err = n.propose(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("add member %s: %w", node.Name, err)
	}
	return nil
}

// MoveMember stores the description of a member that has moved; Raft finds it by its id. A server
// that is no member has been removed. It must not come back under its old id, which may have voted,
// and which the others have forgotten.
func (n *Node) MoveMember(ctx context.Context, node api.Node) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	if _, ok := n.server(node.ID); !ok {
		return api.Errorf(api.CodeConflict, "find member %s: node %s has been removed from the cluster: "+
			"%s", node.Name, node.ID, JoinAnew)
	}
	return n.AddMember(ctx, node)
}

func (n *Node) addServer(ctx context.Context, id, address string) error {
	if _, member := n.server(id); member {
		return nil
	}
	if address == "" {
		return &api.Error{Code: api.CodeInvalid, Message: "its peer_address is empty"}
	}
	// Raft wants a different address for each server. A member that has moved away from this address
	// keeps it in Raft. The new one is then stored with its id: servers are found by that.
	stored := raft.ServerAddress(address)
	for _, s := range n.servers() {
		if n.isAt(s, address) {
			return api.Errorf(api.CodeConflict, "its address %s is that of node %s: remove that first, if it is gone", address, s.ID)
		}
		if s.Address == stored {
			stored = raft.ServerAddress(id)
		}
	}
	return n.change(ctx, func() raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(id), stored, 0, configWait)
	})
}

// isAt reports whether a member is up and has the address, as far as is known.
func (n *Node) isAt(s raft.Server, address string) bool {
	if node, ok := n.View().Node(string(s.ID)); ok && node.PeerAddress != "" {
		return node.PeerAddress == address && node.Reachable()
	}
	return string(s.Address) == address
}

// RemoveMember takes a server out of the cluster for good, and its node out of the state.
// Only the leader can. Asked to remove itself, it hands over and returns [ErrNotLeader], so
// that the next leader does it. It refuses if the rest had no quorum. Unless forced it also
// refuses to remove a server that is up and has instances.
func (n *Node) RemoveMember(ctx context.Context, id string, force bool) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	node, described := n.View().Node(id)
	server, member := n.server(id)
	if !described && !member {
		return api.Errorf(api.CodeNotFound, "remove node %s: it does not exist", id)
	}
	if described && !force {
		if res, _ := n.store.Preview(&state.Command{DeleteNode: &state.DeleteNode{ID: id}}); res.Err != nil {
			return res.Err
		}
	}
	if id == n.id.ID {
		return n.removeSelf(ctx)
	}
	if member {
		n.refreshMembers(ctx)
		if err := n.checkQuorumWithout(server); err != nil {
			return err
		}
		err := n.change(ctx, func() raft.IndexFuture { return n.raft.RemoveServer(server.ID, 0, configWait) })
		if err != nil {
			return fmt.Errorf("remove node %s: %w", id, err)
		}
	}
	if !described {
		return nil
	}
	return n.deleteNode(ctx, node, force)
}

// deleteNode removes a node from the state. The state gives up the instances of a node only if
// that is down; so a forced removal first declares a node down that is up.
func (n *Node) deleteNode(ctx context.Context, node *api.Node, force bool) error {
	if force && node.Reachable() {
		now := n.cfg.Now().UTC()
		_, err := n.propose(ctx, &state.Command{NodeStatus: &state.NodeStatus{
			ID: node.ID, Status: api.NodeDown, Reason: "removed by force", At: now, Deadline: now, Since: node.StatusSince,
		}})
		if err != nil {
			return err
		}
	}
	remove := &state.Command{DeleteNode: &state.DeleteNode{ID: node.ID, DataLost: true}}
	n.View().Trim(remove)
	_, err := n.propose(ctx, remove)
	if api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	return err
}

// removeSelf hands over to another server. If no other one votes, it gives one a vote first.
func (n *Node) removeSelf(ctx context.Context) error {
	err := n.TransferLeadership(ctx)
	if errors.Is(err, errNoHeir) {
		heir, ok := voters.HeirWithoutVote(n.assessMembers())
		if !ok {
			return api.Errorf(api.CodeConflict, "remove node %s: it leads, and there is no other that could: %w", n.id.ID, err)
		}
		if err := n.setVote(ctx, heir, true); err != nil {
			return err
		}
		err = n.TransferLeadership(ctx)
	}
	if err != nil {
		return err
	}
	return errNotLeader
}

// checkQuorumWithout refuses to remove a voter if the rest had no quorum.
func (n *Node) checkQuorumWithout(s raft.Server) error {
	if s.Suffrage != raft.Voter {
		return nil
	}
	others := slices.DeleteFunc(n.assessMembers(), func(m voters.Member) bool { return m.ID == string(s.ID) })
	if all, healthy := voters.Count(others); healthy < voters.Quorum(all) {
		return api.Errorf(api.CodeConflict, "remove node %s: of the %d other voting servers only %d answer: "+
			"the cluster would have no quorum", s.ID, all, healthy)
	}
	return nil
}

// Promote gives a server a vote. The number of voters stays odd: if it would not,
// another loses its vote, and if that could only be the leader, it hands over.
func (n *Node) Promote(ctx context.Context, id string) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	s, ok := n.server(id)
	if !ok {
		return api.Errorf(api.CodeNotFound, "promote node %s: it is not a member", id)
	}
	if s.Suffrage == raft.Voter {
		return nil
	}
	n.refreshMembers(ctx)
	members := n.assessMembers()
	for _, m := range voters.BarDistant(members) {
		switch {
		case m.ID != id:
		case m.Health != voters.Healthy || !m.Current:
			return api.Errorf(api.CodeConflict, "promote node %s: it does not answer, or has not caught up", id)
		case m.Barred:
			return api.Errorf(api.CodeConflict, "promote node %s: it would lose the vote at once: "+
				"it is told not to vote, or the leader's region has servers enough to vote", id)
		}
	}
	if err := n.setVote(ctx, id, true); err != nil {
		return err
	}
	members = n.assessMembers()
	if all, _ := voters.Count(members); all%2 == 1 {
		return nil
	}
	if loser, ok := voters.LeastNeeded(members, id); ok {
		return n.setVote(ctx, loser, false)
	}
	return n.transferTo(ctx, id)
}

// setVote gives a member a vote or takes it away.
func (n *Node) setVote(ctx context.Context, id string, vote bool) error {
	s, ok := n.server(id)
	if !ok {
		return api.Errorf(api.CodeNotFound, "change the vote of node %s: it is not a member", id)
	}
	err := n.change(ctx, func() raft.IndexFuture {
		if vote {
			return n.raft.AddVoter(s.ID, s.Address, 0, configWait)
		}
		return n.raft.DemoteVoter(s.ID, 0, configWait)
	})
	if err != nil {
		return fmt.Errorf("change the vote of node %s: %w", id, err)
	}
	return nil
}

// change has Raft change its members, one change at a time.
func (n *Node) change(ctx context.Context, begin func() raft.IndexFuture) error {
	err := n.call(ctx, func() error { return begin().Error() })
	n.countServers()
	return err
}

// call has Raft do something and waits for the answer, until ctx or the node ends.
func (n *Node) call(ctx context.Context, f func() error) error {
	if err := n.takeSlot(ctx); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { // ends when Raft answers; Close waits for its slot
		err := f()
		<-n.slots
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return raftError(err)
		}
		return nil
	case <-ctx.Done():
		return waited(ctx, "wait for raft, which may still do it")
	case <-n.latch.Done():
		return stopped(n.latch.Err())
	}
}

// errNoHeir is wrapped when no other server could lead.
var errNoHeir = errors.New("no other voting server answers")

// transferWait bounds each attempt to hand over. Raft's own bound is its election
// time-out.
const transferWait = 2 * time.Second

// TransferLeadership hands over to the voter that is most up to date, and returns once
// this node no longer leads.
func (n *Node) TransferLeadership(ctx context.Context) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	n.refreshMembers(ctx)
	heir, ok := voters.Heir(n.assessMembers())
	if !ok {
		return api.Errorf(api.CodeConflict, "transfer leadership: %w", errNoHeir)
	}
	return n.transferTo(ctx, heir)
}

func (n *Node) transferTo(ctx context.Context, heir string) error {
	s, ok := n.server(heir)
	if !ok {
		return api.Errorf(api.CodeNotFound, "transfer leadership to %s: it is not a member", heir)
	}
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	err := n.call(ctx, func() error {
		select {
		case n.handingOver <- struct{}{}:
			defer func() { <-n.handingOver }()
			return n.raft.LeadershipTransferToServer(s.ID, s.Address).Error()
		default:
			return raft.ErrLeadershipTransferInProgress
		}
	})
	if err != nil {
		return fmt.Errorf("transfer leadership to %s: %w", heir, err)
	}
	return nil
}

// countServers notes whether there is anybody else to be told things.
func (n *Node) countServers() { n.several.Store(len(n.servers()) > 1) }
