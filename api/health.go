package api

import (
	"fmt"
	"strings"
	"time"
)

// Health answers GET /api/instances/{instance}/health: the health of an instance. In a list of
// problems it may be about something else: see About.
type Health struct {
	Service string `json:"service"`
	ID      string `json:"id"`
	// About is "cluster", "node NAME" or "service NAME"; empty for an instance.
	About   string    `json:"about,omitempty"`
	State   State     `json:"state"`
	Trouble Trouble   `json:"trouble,omitempty"` // why State may no longer be true
	Healthy bool      `json:"healthy"`           // accepts connections and passed its last health check
	Reason  string    `json:"reason,omitempty"`
	Since   time.Time `json:"since,omitzero"`
}

// Health returns the health of the instance.
func (i *Instance) Health() *Health {
	h := &Health{Service: i.Service, ID: i.ID, State: i.State()}
	if o := i.Observed; o != nil {
		h.Trouble, h.Reason, h.Since = o.Trouble, o.Reason, o.Since
		h.Healthy = o.Healthy && i.Accepts()
	}
	return h
}

// Unwell reports whether somebody should look at it.
func (h *Health) Unwell() bool {
	switch h.State {
	case StateUnhealthy, StateBackoff, StateFailed:
		return true
	case StateAsleep, StateStopped: // thousands may wait: one line of the cluster's problems names them
		return false
	default:
		return h.About != "" || h.Trouble != ""
	}
}

// Unsettled reports whether the instance is still starting, so that its health is not known yet.
func (h *Health) Unsettled() bool {
	return h.Trouble == "" && (h.State == StatePending || h.State == StateStarting || h.State == StateRunning && !h.Healthy)
}

// ClusterHealth answers GET /health/cluster. When not all is well the HTTP status is 503, and the
// fields of a [Problem] are beside these.
type ClusterHealth struct {
	Well bool `json:"well"`
	// Unwell counts what is not well. Problems lists at most a thousand of it. Only admins see the
	// two.
	Unwell   int      `json:"unwell,omitempty"`
	Problems []Health `json:"problems,omitempty"`
}

// forgivenElection is how long the cluster may be without a leader before that is a problem.
const forgivenElection = 5 * time.Second

// Problems returns what is wrong with the cluster itself: nodes that are not up, a missing leader,
// or one that would be missing if one more node failed. The problems of the store follow.
func (s *ClusterStatus) Problems(now time.Time) []Health {
	cut := s.Leader == "" && (s.AsOf.IsZero() || now.Sub(s.AsOf) >= forgivenElection)
	var out []Health
	voters, up := 0, 0
	for i := range s.Members {
		m := &s.Members[i]
		h := Health{About: "node " + m.Name, State: State(m.Status), Reason: m.StatusReason, Since: m.StatusSince}
		well := m.Reachable()
		if well && cut && m.ID != s.Node {
			well = false
			h.State, h.Trouble = "unknown", TroubleUnknown
			h.Reason, h.Since = strings.TrimSuffix("gossip says "+m.Gossip+": "+m.GossipReason, ": "), s.AsOf
		}
		if well && m.Behind != "" {
			well = false
			h.State, h.Reason = "behind", m.Behind
		}
		if m.Status == NodeLeft {
			h.Reason = strings.TrimPrefix(h.Reason+"; expected back", "; ")
		}
		if m.Role.Votes() {
			voters++
			if well {
				up++
			}
		}
		if m.ClockFault != "" {
			out = append(out, Health{About: h.About, State: "wrong clock", Reason: m.ClockFault})
		}
		if well {
			continue
		}
		if m.Instances > 0 {
			h.Reason = strings.TrimPrefix(fmt.Sprintf("%s; instances on it: %d", h.Reason, m.Instances), "; ")
		}
		out = append(out, h)
	}
	switch {
	case cut:
		out = append(out, Health{
			About: "cluster", State: "leaderless", Since: s.AsOf,
			Reason: "there is no leader: nothing can be changed until most of the voting nodes reach each other: " +
				"start those that are missing; if they are gone for good, 'ten cluster recover' goes on without them",
		})
	case up < voters && up == voters/2+1:
		out = append(out, Health{
			About: "cluster", State: "at risk",
			Reason: fmt.Sprintf("%d of %d voting nodes are up: if one more fails, nothing can be changed", up, voters),
		})
	}
	return append(out, s.StoreProblems...)
}
