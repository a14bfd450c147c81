package managed

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// formerKey returns the object's name in the state; nil if the plan keeps it.
func (r *Resource[M, O, P]) formerKey(ctx context.Context, state tfsdk.State, want *O, diags *diag.Diagnostics) Key {
	if r.kind.Rename == nil {
		return nil
	}
	var m M
	diags.Append(r.kind.get(ctx, state.Raw, &m, state.Get)...)
	was := r.expand(ctx, &m, diags)
	if was == nil || slices.Equal(r.kind.KeyOf(was), r.kind.KeyOf(want)) {
		return nil
	}
	return r.kind.KeyOf(was)
}

// put replaces an object, unless somebody else has changed it since the plan was made. From is the
// object's name if it gets another one.
func (r *Resource[M, O, P]) put(ctx context.Context, c *client.Client, from Key, want *O, known *uint64) (*O, error) {
	if r.kind.Wait != nil { // the state has to note the wait that is left
		var done context.CancelFunc
		ctx, done = withGrace(ctx)
		defer done()
	}
	if from == nil {
		got, err := r.kind.Put(ctx, c, want, known)
		if IsCode(err, api.CodeStaleRevision) {
			return r.doneAnyway(ctx, c, want, *known)
		}
		return got, err
	}
	got, err := r.kind.Rename(ctx, c, from, want, known)
	if !IsCode(err, api.CodeStaleRevision) {
		return got, err
	}
	if old, err := r.kind.Get(ctx, c, from); err == nil && known != nil && r.kind.Revision(old) != *known {
		return nil, r.errChanged(old)
	}
	return nil, r.errTaken(want)
}
