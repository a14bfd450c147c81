package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/config"
)

// A rotation has three steps: every node gets the new secret, uses it, and forgets the old one. The
// leader takes a step after all nodes have confirmed the previous one. Nodes are thus at most one step
// apart, and such nodes trust each other.
//
// A holder of the old secret could learn the new one by joining, or from a join token. So no server
// joins during a rotation, and join tokens end with the old secret. Each node erases the sealed new
// secret from its files before it confirms the last step.

// sealedFor is the context under which the new secret is sealed with the old one.
var sealedFor = []byte("tenement cluster secret")

// Secret implements httpapi.Members.
func (a admin) Secret(context.Context) (api.SecretStatus, error) {
	s := a.consensus.View().Secret()
	if s == nil {
		return api.SecretStatus{Secrets: a.peers.Keyring.IDs(), Complete: true}, nil
	}
	return api.SecretStatus{Phase: s.Phase, Secrets: s.IDs, UpdatedAt: s.UpdatedAt}, nil
}

// RotateSecret implements httpapi.Members.
func (a admin) RotateSecret(ctx context.Context) error {
	v := a.consensus.View()
	var revision uint64
	if s := v.Secret(); s != nil {
		if rotating(v) {
			return api.Errorf(api.CodeConflict, "rotate secret: a rotation is under way: 'ten secret status' shows which nodes it waits for")
		}
		revision = s.Revision
	}
	next, err := secret.New(rand.Reader)
	if err != nil {
		return err
	}
	old := a.peers.Keyring.IDs()[0]
	_, err = a.consensus.PutSecret(ctx, state.PutSecret{
		Phase: api.SecretInstall, Sealed: a.peers.Keyring.Seal([]byte(next.Reveal()), sealedFor),
		IDs: []string{old, next.ID()}, IfMatch: &revision,
	})
	return err
}

// rotating reports whether the secret is being replaced.
func rotating(v *state.View) bool {
	s := v.Secret()
	return s != nil && (s.Phase != api.SecretRemove || !confirmed(v, s))
}

// checkRotation returns an error while the secret is being replaced.
func checkRotation(v *state.View, doing string) error {
	if !rotating(v) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "%s: the cluster's secret is being replaced, and no server can join meanwhile: "+
		"wait until 'ten secret status' says that it is done (a server that is down holds it up), and make a new join token then, with 'ten join-token'", doing)
}

// confirmed reports whether every node has taken the present step.
func confirmed(v *state.View, s *state.Secret) bool {
	for n := range v.Nodes() {
		if !slices.Equal(n.SecretIDs, s.IDs) {
			return false
		}
	}
	return true
}

const (
	rotatePause = 200 * time.Millisecond // between two checks for the next step, at least
	stepRetry   = 2 * time.Second        // after a step has failed
)

// followSecret takes every step of a rotation here, and as the leader begins the next.
func (n *Node) followSecret(ctx context.Context) {
	for {
		v := n.consensus.View()
		var retry <-chan time.Time
		if s := v.Secret(); s != nil {
			if err := n.takeStep(ctx, s); err != nil && ctx.Err() == nil {
				n.log.Error("this node can't follow the rotation of the cluster's secret, trying again", "phase", s.Phase, "error", err)
				retry = time.After(stepRetry)
			}
			if err := n.beginNextStep(ctx, v, s); err != nil && ctx.Err() == nil {
				n.log.Warn("the rotation of the cluster's secret does not go on", "phase", s.Phase, "error", err)
				retry = time.After(stepRetry)
			}
		}
		if !within.Pause(ctx, rotatePause) {
			return
		}
		select {
		case <-v.Changed():
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// takeStep applies a step to this node's keyring, and confirms it in the state.
func (n *Node) takeStep(ctx context.Context, s *state.Secret) error {
	k := n.peers.Keyring
	if !slices.Equal(k.IDs(), s.IDs) {
		if err := applyStep(k, s); err != nil {
			return err
		}
		if err := k.Save(config.SecretPath(n.cfg.DataDir)); err != nil {
			return err
		}
		n.log.Info("the rotation of the cluster's secret goes on", "phase", s.Phase, "secrets", k.IDs())
	}
	if s.Phase == api.SecretRemove {
		if err := n.consensus.Expunge(ctx, s.Revision); err != nil {
			return err
		}
	}
	self, ok := n.consensus.View().Node(n.consensus.ID())
	if !ok || slices.Equal(self.SecretIDs, k.IDs()) {
		return nil
	}
	said := self.Clone()
	said.SecretIDs = k.IDs()
	ctx, cancel := context.WithTimeout(asNode(ctx, n.consensus), declareWait)
	defer cancel()
	_, err := n.consensus.DescribeNode(ctx, *said)
	return err
}

func applyStep(k *secret.Keyring, s *state.Secret) error {
	switch s.Phase {
	case api.SecretInstall:
		text, err := k.Open(s.Sealed, sealedFor)
		if err != nil {
			return err
		}
		next, err := secret.Parse(string(text))
		if err != nil {
			return err
		}
		return k.Add(next)
	case api.SecretUse:
		return k.Use(s.IDs[0])
	case api.SecretRemove:
		for _, id := range k.IDs() {
			if !slices.Contains(s.IDs, id) {
				if err := k.Remove(id); err != nil {
					return err
				}
			}
		}
		return nil
	default:
		return fmt.Errorf("unknown phase %q", s.Phase)
	}
}

// beginNextStep begins the next step, on the leader, once all nodes have confirmed this one.
func (n *Node) beginNextStep(ctx context.Context, v *state.View, s *state.Secret) error {
	if !n.consensus.IsLeader() || !confirmed(v, s) || len(s.IDs) != 2 {
		return nil
	}
	next := state.PutSecret{IfMatch: &s.Revision}
	switch s.Phase {
	case api.SecretInstall:
		next.Phase, next.IDs, next.Sealed = api.SecretUse, []string{s.IDs[1], s.IDs[0]}, s.Sealed
	case api.SecretUse:
		if err := n.reseal(ctx, v, s.IDs[0]); err != nil {
			return err
		}
		if err := n.endJoinTokens(ctx, v); err != nil {
			return err
		}
		next.Phase, next.IDs = api.SecretRemove, s.IDs[:1]
	default:
		return nil
	}
	_, err := n.consensus.PutSecret(asNode(ctx, n.consensus), next)
	return err
}

// endJoinTokens removes all join tokens, because they identify the cluster by the old secret.
func (n *Node) endJoinTokens(ctx context.Context, v *state.View) error {
	for t := range v.JoinTokens() {
		if _, err := n.consensus.DeleteJoinToken(asNode(ctx, n.consensus), t.ID); err != nil && api.CodeOf(err) != api.CodeNotFound {
			return err
		}
	}
	return nil
}
