package consensus

import (
	"context"

	"github.com/tenement-fleet/tenement/consensus/state"
)

// RestoreData makes an instance go on with a picture from a backup.
func (n *Node) RestoreData(ctx context.Context, c state.RestoreData) error {
	return errorOf(n.submit(ctx, &state.Command{RestoreData: &c}))
}
