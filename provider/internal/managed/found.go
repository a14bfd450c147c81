package managed

import (
	"context"
	"strconv"

	"github.com/hashicorp/terraform-plugin-framework/diag"
)

// wroteKey is the key in the private state of what Kind.Wrote returned for the last write.
const wroteKey = "wrote"

// noteWrite stores what a write has set.
func (r *Resource[M, O, P]) noteWrite(ctx context.Context, o *O, to Private, diags *diag.Diagnostics) {
	if r.kind.Wrote != nil {
		diags.Append(to.SetKey(ctx, wroteKey, []byte(strconv.FormatUint(r.kind.Wrote(o), 10)))...)
	}
}

// wrote returns what the last write has set, and whether that is known.
func wrote(ctx context.Context, p Private, diags *diag.Diagnostics) (uint64, bool) {
	text, problems := p.GetKey(ctx, wroteKey)
	diags.Append(problems...)
	n, err := strconv.ParseUint(string(text), 10, 64)
	return n, err == nil
}

// nothingToUndo reports whether somebody else has changed the object since the last write, so
// that a delete leaves it as it is.
func (r *Resource[M, O, P]) nothingToUndo(ctx context.Context, o *O, p Private, diags *diag.Diagnostics) bool {
	if r.kind.Wrote == nil {
		return false
	}
	said, known := wrote(ctx, p, diags)
	return known && said != r.kind.Wrote(o)
}
