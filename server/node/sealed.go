package node

import (
	"context"
	"errors"
	"slices"

	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// seal encrypts a value with the cluster's secret.
func (n *Node) seal(name string, plaintext []byte, ifMatch *uint64) state.PutSealed {
	value := n.peers.Keyring.Seal(plaintext, sealContext(name))
	return state.PutSealed{Name: name, Value: value, SecretID: secret.SealedWith(value), IfMatch: ifMatch}
}

func (n *Node) unseal(s *state.Sealed) ([]byte, error) {
	return n.peers.Keyring.Open(s.Value, sealContext(s.Name))
}

func (n *Node) sealedValues() sealed.Values {
	return sealed.Values{State: n.consensus, Seal: n.seal, Unseal: n.unseal}
}

func sealContext(name string) []byte { return []byte("tenement sealed " + name) }

// isUnreadable reports whether a value's secret is gone. A restored snapshot can bring such values.
func (n *Node) isUnreadable(v *state.View, s *state.Sealed) bool {
	if slices.Contains(n.peers.Keyring.IDs(), s.SecretID) {
		return false
	}
	rotation := v.Secret()
	return rotation == nil || !slices.Contains(rotation.IDs, s.SecretID)
}

// reseal seals all values again with the secret that has the given id. It skips unreadable values.
func (n *Node) reseal(ctx context.Context, v *state.View, id string) error {
	errs := []error{n.resealVariables(ctx, v, id)}
	for s := range v.AllSealed() {
		if s.SecretID == id {
			continue
		}
		plaintext, err := n.unseal(s)
		if err != nil && n.isUnreadable(v, s) {
			n.log.Warn("a sealed value is lost: it takes a secret that the cluster does not have", "value", s.Name, "secret", s.SecretID)
			continue
		}
		if err == nil {
			err = n.consensus.PutSealed(asNode(ctx, n.consensus), n.seal(s.Name, plaintext, &s.Revision))
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
