package client

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// leaderAsk bounds asking whether there is a leader.
const leaderAsk = 5 * time.Second

// LeaderlessError says that the client gave a call up, because the cluster has had no leader for
// [Config.LeaderPatience], and what to do about it.
type LeaderlessError struct {
	// Reason is what [api.ClusterStatus.Problems] says of the cluster.
	Reason string
	// Missing are the names of the nodes that the answering server does not reach.
	Missing []string
	err     error
}

// Error implements error.
func (e *LeaderlessError) Error() string {
	if len(e.Missing) == 0 {
		return e.Reason
	}
	return e.Reason + ". Not reached: " + strings.Join(e.Missing, ", ")
}

// Unwrap returns the server's refusal.
func (e *LeaderlessError) Unwrap() error { return e.err }

// leaderless returns the error that ends a refused call, after the client has tried it again for so
// long; nil if the call may still succeed. After the first such call the client gives up others at
// once, until the cluster has a leader again.
func (c *Client) leaderless(ctx context.Context, refused error, waited time.Duration) error {
	known, late := c.lost.Load(), waited >= c.cfg.LeaderPatience
	if c.cfg.LeaderPatience <= 0 || api.CodeOf(refused) != api.CodeUnavailable || !late && known == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaderAsk)
	defer cancel()
	resp, err := c.round(ctx, read("/api/cluster"), nil)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	var s api.ClusterStatus
	if json.NewDecoder(resp.Body).Decode(&s) != nil || s.ID == "" {
		return nil
	}
	if s.Leader != "" {
		c.lost.Store(nil)
		return nil
	}
	if !late && !known.Equal(s.AsOf) {
		return nil // there was a leader in between
	}
	c.lost.Store(&s.AsOf)
	out := &LeaderlessError{err: refused}
	for _, p := range s.Problems(s.AsOf.Add(time.Minute)) { // there is no leader, whatever the clocks say
		if node, ok := strings.CutPrefix(p.About, "node "); ok {
			out.Missing = append(out.Missing, node)
		} else {
			out.Reason = p.Reason
		}
	}
	return out
}
