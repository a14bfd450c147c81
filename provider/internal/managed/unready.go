package managed

import (
	"context"
	"strconv"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api/client"
)

// unready is the name of an attribute, and of the key in the private state that says that an
// apply has waited in vain. Without it the object would be as wanted, and the next apply would
// succeed although the object is not ready.
const unready = "unready"

// Waiter is a model with the attribute unready.
type Waiter interface{ Unready() *types.String }

// UnreadyAttribute is for a [Waiter].
func UnreadyAttribute() schema.Attribute {
	return schema.StringAttribute{
		Computed:            true,
		MarkdownDescription: "What the last apply has waited for in vain, while that is so; null otherwise. Until it is over a plan shows an update, which waits again.",
	}
}

// noteWait stores whether an apply has waited in vain.
func (r *Resource[M, O, P]) noteWait(ctx context.Context, vain bool, to Private, diags *diag.Diagnostics) {
	if r.kind.Unready != nil {
		diags.Append(to.SetKey(ctx, unready, strconv.AppendBool(nil, vain))...)
	}
}

// checkReady sets the attribute unready if an apply has waited in vain and the object is still not
// ready. See also [Options.Strict].
func (r *Resource[M, O, P]) checkReady(ctx context.Context, c *client.Client, m *M, o *O, private Private, diags *diag.Diagnostics) {
	w, ok := any(m).(Waiter)
	if !ok || r.kind.Unready == nil {
		return
	}
	*w.Unready() = types.StringNull()
	vain, problems := private.GetKey(ctx, unready)
	diags.Append(problems...)
	if string(vain) != "true" && !P(m).Options().Strict || P(m).Options().WaitFor == WaitNone {
		return
	}
	why, err := r.kind.Unready(ctx, c, o, P(m).Options().WaitFor)
	if err != nil {
		diags.AddWarning("Cannot tell whether "+r.name(o)+" is "+P(m).Options().WaitFor, err.Error())
		return
	}
	if why == "" {
		r.noteWait(ctx, false, private, diags)
		return
	}
	*w.Unready() = types.StringValue(why)
}

// planReady plans that the object is ready. If it is not, the plan shows a change.
func (r *Resource[M, O, P]) planReady(ctx context.Context, resp *resource.ModifyPlanResponse) {
	if r.kind.Unready != nil {
		resp.Diagnostics.Append(resp.Plan.SetAttribute(ctx, path.Root(unready), types.StringNull())...)
	}
}
