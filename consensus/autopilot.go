package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/voters"
)

const (
	doubtAfter = 3 * time.Second // of silence a member is no longer healthy
	maxLag     = 4096            // entries behind the leader that still count as caught up
)

// autopilot remembers, while this node leads, since when each member has been healthy, and
// since when it has been lacking an entry.
type autopilot struct {
	mu           sync.Mutex
	healthySince map[string]time.Time
	stuck        map[string]stuckMember
}

// stuckMember is one whose log lacks entries.
type stuckMember struct {
	lastLog uint64    // the last that it has
	since   time.Time // that is its last
}

func (p *autopilot) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.healthySince, p.stuck = map[string]time.Time{}, map[string]stuckMember{}
}

// noteHealth notes the health of a member, and returns for how long it has been good; false
// if it is not.
func (p *autopilot) noteHealth(id string, h voters.Health, now time.Time) (since time.Duration, healthy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h != voters.Healthy {
		delete(p.healthySince, id)
		return 0, false
	}
	if _, ok := p.healthySince[id]; !ok {
		p.healthySince[id] = now
	}
	return now.Sub(p.healthySince[id]), true
}

// noteLog notes the last entry in the log of a member that answers, and in the leader's.
func (p *autopilot) noteLog(id string, lastLog, leaders uint64, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch was, ok := p.stuck[id]; {
	case lastLog >= leaders:
		delete(p.stuck, id)
	case !ok || was.lastLog != lastLog:
		p.stuck[id] = stuckMember{lastLog, now}
	}
}

// StuckSince returns since when a member has been lacking the same entry of the log, although it
// answers; the zero time if it follows. Only the leader knows.
func (n *Node) StuckSince(id string) time.Time {
	n.pilot.mu.Lock()
	defer n.pilot.mu.Unlock()
	return n.pilot.stuck[id].since
}

// healthOf judges a member by when it last answered, the zero time if it never did. Silence counts
// from the begin of the term: nobody can have answered before.
func healthOf(now, answered, began time.Time, dead time.Duration) voters.Health {
	silent := now.Sub(began)
	if !answered.IsZero() {
		silent = now.Sub(answered)
	}
	switch {
	case silent >= dead:
		return voters.Dead
	case silent >= min(doubtAfter, dead/2) || answered.IsZero():
		return voters.Doubtful
	default:
		return voters.Healthy
	}
}

// lookAfterVoters runs until ctx ends: it asks all members how they are, and while this
// node leads it makes one change at a time.
func (n *Node) lookAfterVoters(ctx context.Context) {
	t := time.NewTicker(n.cfg.lookEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		n.countServers()
		n.noticeRemoval()
		if !n.IsLeader() {
			n.pilot.reset()
			continue
		}
		n.askMembers()
		members := n.assessMembers()
		change, ok := voters.NextChange(members)
		if !ok {
			n.leaveLead(ctx, members)
			continue
		}
		n.cfg.Logger.Info("changing who votes", "node", change.ID, "vote", change.Vote)
		within, cancel := context.WithTimeout(ctx, configWait)
		err := n.setVote(within, change.ID, change.Vote)
		cancel()
		if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("could not change who votes", "node", change.ID, "vote", change.Vote, "error", err)
		}
	}
}

// leaveLead hands over if this leader is barred from voting and another voter is not.
func (n *Node) leaveLead(ctx context.Context, members []voters.Member) {
	heir, ok := voters.Heir(members)
	for _, m := range members {
		if m.Leader && !m.Barred || m.ID == heir && m.Barred {
			return
		}
	}
	if !ok {
		return
	}
	n.cfg.Logger.Info("handing over: this server is not to vote", "node", heir)
	if err := n.transferTo(ctx, heir); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("could not hand over", "error", err)
	}
}

// askMembers asks every other member how it is. Nobody has to wait for the answers: see
// [quorum.contact].
func (n *Node) askMembers() (answers <-chan bool, asked int) {
	term, ok := leadingTerm(n.raft)
	if !ok {
		return nil, 0
	}
	return n.quorum.askAll(otherServers(n.raft, n.id.ID), term)
}

// refreshMembers asks all members how they are and waits a while for their answers, for
// decisions that can't wait for the next look.
func (n *Node) refreshMembers(ctx context.Context) {
	timeout := time.NewTimer(askWait)
	defer timeout.Stop()
	answers, asked := n.askMembers()
	for range asked {
		select {
		case <-answers:
		case <-timeout.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// assessMembers returns the members as they are now. Only the leader knows.
func (n *Node) assessMembers() []voters.Member {
	now, last, v := n.cfg.Now(), n.raft.LastIndex(), n.View()
	servers := n.servers()
	out := make([]voters.Member, 0, len(servers))
	region := ""
	if self, ok := v.Node(n.id.ID); ok {
		region = self.Region
	}
	for _, s := range servers {
		m := voters.Member{ID: string(s.ID), Voter: s.Suffrage == raft.Voter}
		node, described := v.Node(m.ID)
		if described {
			m.Barred, m.Near = !node.Votes(), region != "" && node.Region == region
		}
		if m.ID == n.id.ID {
			m.Leader, m.Health, m.Current, m.Stable, m.LastLog = true, voters.Healthy, true, true, last
			out = append(out, m)
			continue
		}
		c := n.quorum.contact(s.ID)
		m.LastLog, m.Current = c.lastLog, c.lastLog+maxLag >= last && !c.at.IsZero()
		m.Leaving = !described || node.Eligibility == api.EligibilityDraining
		m.Health = healthOf(now, c.at, n.lead.lastBegan(), n.cfg.DeadAfter)
		if described && node.Status == api.NodeDown && m.Health == voters.Doubtful {
			m.Health = voters.Dead // others have noticed as well
		}
		if m.Health == voters.Healthy {
			n.pilot.noteLog(m.ID, c.lastLog, last, now)
		}
		since, healthy := n.pilot.noteHealth(m.ID, m.Health, now)
		m.Stable = healthy && since >= n.cfg.Stabilization
		out = append(out, m)
	}
	return out
}
