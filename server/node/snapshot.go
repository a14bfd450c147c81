package node

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/alerts"
	"github.com/tenement-fleet/tenement/server/certificates"
	"github.com/tenement-fleet/tenement/server/peering"
)

// SaveSnapshot implements httpapi.Members.
func (a admin) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return a.consensus.SaveSnapshot(ctx, w)
}

// RestoreSnapshot implements httpapi.Members. It tries once, because r can be read only once.
func (a admin) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error {
	return peering.Err(peering.RestoreState.Try(ctx, a.calls, peering.Upload{Body: r, Force: force}))
}

// unsealed starts the value of an instance's secret variable in a snapshot file.
const unsealed = "plain:"

// exportState opens the secret variables of instances. A backup has to outlast the cluster's secret,
// and it holds the secret variables of services in the same way.
func (n *Node) exportState(v *state.View) *state.View {
	return v.WithSealedVariables(func(ref api.Ref, name, stored string) string {
		value, err := openVariable(n.peers.Keyring, ref, name, stored)
		if err != nil {
			n.log.Warn("the snapshot lacks a secret variable", "instance", ref, "variable", name, "error", err)
			return stored
		}
		return unsealed + value
	})
}

// importState seals the variables that exportState has opened, before they reach a disk. It keeps the
// present certificates: a snapshot's may have ended, or need a secret that was replaced.
func (n *Node) importState(v *state.View) *state.View {
	v = v.WithSealedOf(n.consensus.View(), certificates.Owns)
	v = v.WithSealedOf(n.consensus.View(), alerts.Owns) // receivers must not hear everything again
	return v.WithSealedVariables(func(ref api.Ref, name, stored string) string {
		if value, ok := strings.CutPrefix(stored, unsealed); ok {
			return sealVariable(n.peers.Keyring, ref, name, value)
		}
		return stored
	})
}

// RecoveredFile marks a recovery. The next start removes the other servers from the state.
const RecoveredFile = "recovered"

// forgetLost removes the other servers from the state after a recovery: they are lost, or
// join anew under their old names.
func (n *Node) forgetLost(ctx context.Context) {
	mark := n.path(RecoveredFile)
	if _, err := os.Stat(mark); err != nil {
		return
	}
	for ctx.Err() == nil {
		err := n.removeOthers(ctx)
		if err == nil {
			err = os.Remove(mark)
		}
		if err == nil {
			return
		}
		n.log.Warn("the servers that were lost are not forgotten yet", "error", err)
		within.Pause(ctx, time.Second)
	}
}

func (n *Node) removeOthers(ctx context.Context) error {
	for other := range n.consensus.View().Nodes() {
		if other.ID == n.consensus.ID() {
			continue
		}
		if err := n.consensus.RemoveMember(asNode(ctx, n.consensus), other.ID, true); err != nil {
			return err
		}
		n.log.Info("a server that was lost is forgotten", "node", other.ID, "name", other.Name)
	}
	return nil
}
