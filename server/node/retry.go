package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
)

const (
	retryLook = 10 * time.Second       // between two looks for failed instances that are due
	retryWait = 100 * time.Millisecond // for a start, which goes on by itself
)

// retryFailed starts failed instances again after their restart_window. A missing database may be
// back. No request wakes a failed instance of a fleet while another one serves.
func (n *Node) retryFailed(ctx context.Context) {
	look := time.NewTicker(retryLook)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		for _, ref := range n.dueAgain() {
			wait, cancel := context.WithTimeout(agent.Because(ctx, "its restart_window has passed since it failed"), retryWait)
			_ = n.agent.Wake(wait, ref) // ps and health show the outcome
			cancel()
		}
	}
}

// dueAgain returns the failed instances of this node that should run and may be tried again.
func (n *Node) dueAgain() (due []api.Ref) {
	view := n.consensus.View()
	for in := range view.InstancesOn(n.consensus.ID()) {
		o := in.Observed
		if o == nil || o.State != api.StateFailed || in.Desired != api.DesiredRunning {
			continue
		}
		s, ok := view.Service(in.Service)
		if ok && s.Restart != api.RestartNever && !n.now().Before(o.Since.Add(s.RestartWindow.Std())) {
			due = append(due, in.Ref())
		}
	}
	return due
}
