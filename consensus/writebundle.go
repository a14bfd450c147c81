package consensus

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// PutBundle records a bundle and returns the record as stored.
func (n *Node) PutBundle(ctx context.Context, b *api.Bundle) (*api.Bundle, error) {
	if err := b.Validate(); err != nil {
		return nil, err
	}
	return stored[*api.Bundle](n.submit(ctx, &state.Command{PutBundle: &state.PutBundle{Bundle: *b}}))
}

// ForgetBundles removes the records of unused bundles.
func (n *Node) ForgetBundles(ctx context.Context, c state.ForgetBundles) error {
	return errorOf(n.submit(ctx, &state.Command{ForgetBundles: &c}))
}
