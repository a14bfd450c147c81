package consensus

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// DescribeNode stores what a node says of itself; see [state.DescribeNode].
func (n *Node) DescribeNode(ctx context.Context, node api.Node) (*api.Node, error) {
	node, err := completed(&node)
	if err != nil {
		return nil, err
	}
	return stored[*api.Node](n.submit(ctx, &state.Command{DescribeNode: &state.DescribeNode{Node: node}}))
}

// SetNode stores what users write of a node.
func (n *Node) SetNode(ctx context.Context, id string, e api.Eligibility, ifMatch *uint64) (*api.Node, error) {
	node := api.Node{ID: id, Name: "any", Eligibility: e}
	if err := node.Validate(); err != nil {
		return nil, err
	}
	return stored[*api.Node](n.submit(ctx, &state.Command{SetNode: &state.SetNode{ID: id, Eligibility: e, IfMatch: ifMatch}}))
}

// Report stores what this node has observed of its instances. Reports about instances
// that are no longer its own have no effect.
func (n *Node) Report(ctx context.Context, reports []api.Report) error {
	if len(reports) == 0 {
		return nil
	}
	for i := range reports {
		if err := reports[i].Ref.Validate(); err != nil {
			return err
		}
	}
	return errorOf(n.submit(ctx, &state.Command{Report: &state.Report{Node: n.id.ID, Reports: reports}}))
}

// Anew has the cluster forget what this node could not execute: ten was started anew, and
// whoever did that may have brought what was missing.
func (n *Node) Anew(ctx context.Context) error {
	for i := range n.View().Unfit() {
		if _, here := i.Unfit[n.id.ID]; here {
			return errorOf(n.submit(ctx, &state.Command{Report: &state.Report{Node: n.id.ID, Anew: true}}))
		}
	}
	return nil
}

// ForgetData has names give up the data that they have, see [state.ForgetData].
func (n *Node) ForgetData(ctx context.Context, data []state.DataAt) error {
	for _, d := range data {
		if err := d.Ref.Validate(); err != nil {
			return err
		}
	}
	if n.View().MinStateVersion() < state.RememberVersion {
		return nil // no name has any
	}
	return errorOf(n.submit(ctx, &state.Command{ForgetData: &state.ForgetData{Data: data}}))
}

// Adopt has an instance go on with the data that it has on another node, see [state.Adopt].
func (n *Node) Adopt(ctx context.Context, ref api.Ref, node string) error {
	return errorOf(n.submit(ctx, &state.Command{Adopt: &state.Adopt{Ref: ref, Node: node}}))
}

// PutJoinToken creates or replaces a join token; see [Node.PutService].
func (n *Node) PutJoinToken(ctx context.Context, t *api.JoinToken) (*api.JoinToken, error) {
	if err := t.Validate(); err != nil {
		return nil, err
	}
	return stored[*api.JoinToken](n.submit(ctx, &state.Command{PutJoinToken: &state.PutJoinToken{Token: *t}}))
}

// DeleteJoinToken removes a join token, and returns the index at which it is gone.
func (n *Node) DeleteJoinToken(ctx context.Context, id string) (uint64, error) {
	return indexOf(n.submit(ctx, &state.Command{DeleteJoinToken: &state.DeleteJoinToken{ID: id}}))
}

// UseJoinToken counts one use of a join token, or says why it may not be used.
func (n *Node) UseJoinToken(ctx context.Context, id string) (*api.JoinToken, error) {
	use := &state.UseJoinToken{ID: id, At: n.cfg.Now().UTC()}
	return stored[*api.JoinToken](n.submit(ctx, &state.Command{UseJoinToken: use}))
}

// PutSecret takes the rotation of the cluster's secret a step on.
func (n *Node) PutSecret(ctx context.Context, s state.PutSecret) (*state.Secret, error) {
	return stored[*state.Secret](n.submit(ctx, &state.Command{PutSecret: &s}))
}

// PutSealed stores a value that the state can't read.
func (n *Node) PutSealed(ctx context.Context, s state.PutSealed) error {
	return errorOf(n.submit(ctx, &state.Command{PutSealed: &s}))
}

// DeleteSealed removes such a value, if it is at that revision.
func (n *Node) DeleteSealed(ctx context.Context, name string, ifMatch uint64) error {
	return errorOf(n.submit(ctx, &state.Command{DeleteSealed: &state.DeleteSealed{Name: name, IfMatch: ifMatch}}))
}

// CertificateEnding tells those who follow the events that a certificate is near its end.
func (n *Node) CertificateEnding(ctx context.Context, c api.TLSCertificate) error {
	return errorOf(n.submit(ctx, &state.Command{CertificateEnding: &state.CertificateEnding{Certificate: c}}))
}

// Only the leader can do what follows.

// Place puts instances on nodes, those whose generation still fits.
func (n *Node) Place(ctx context.Context, placements []state.Placement) error {
	if len(placements) == 0 {
		return nil
	}
	for i := range placements {
		if err := placements[i].Ref.Validate(); err != nil {
			return err
		}
	}
	if n.View().MinStateVersion() < state.ReasonsVersion {
		placements = state.WithoutReasons(placements)
	}
	return errorOf(n.propose(ctx, &state.Command{Place: &state.Place{Placements: placements}}))
}

// EndMove ends what a placement with KeepPrevious began.
func (n *Node) EndMove(ctx context.Context, move state.EndMove) error {
	return errorOf(n.propose(ctx, &state.Command{EndMove: &move}))
}

// Roll takes rollouts a step on.
func (n *Node) Roll(ctx context.Context, step state.Roll) error {
	return errorOf(n.propose(ctx, &state.Command{Roll: &step}))
}

// EndRetired ends what was retired at a time or earlier.
func (n *Node) EndRetired(ctx context.Context, before time.Time) error {
	return errorOf(n.propose(ctx, &state.Command{EndRetired: &state.EndRetired{Before: before}}))
}

// SetNodeStatus stores what the leader found out about a node.
func (n *Node) SetNodeStatus(ctx context.Context, s state.NodeStatus) error {
	return errorOf(n.propose(ctx, &state.Command{NodeStatus: &s}))
}

// SetNodeBehind stores why a node does not follow, "" if it does.
func (n *Node) SetNodeBehind(ctx context.Context, id, reason string) error {
	return errorOf(n.propose(ctx, &state.Command{NodeBehind: &state.NodeBehind{ID: id, Reason: reason}}))
}
