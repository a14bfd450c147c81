package managed

import (
	"context"
	"reflect"
	"sync"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/attr/xattr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// layout maps the attributes of a schema to the fields of a model. The framework finds them anew
// each of the four or so times that a plan reads a resource, with a regular expression for every
// field. That costs a fifth of the provider's CPU time.
type layout struct {
	once   sync.Once
	fields []field // nil if the framework has to read the model
}

type field struct {
	name  string
	typ   attr.Type
	index []int
	goes  reflect.Type // into the model
}

func layoutOf(model reflect.Type, s schema.Schema) []field {
	value, out := reflect.TypeFor[attr.Value](), []field(nil)
	for _, f := range reflect.VisibleFields(model) {
		if f.Anonymous {
			continue // its fields follow
		}
		a, ok := s.Attributes[f.Tag.Get("tfsdk")]
		if !ok || !f.Type.Implements(value) {
			return nil
		}
		out = append(out, field{name: f.Tag.Get("tfsdk"), typ: a.GetType(), index: f.Index, goes: f.Type})
	}
	if len(out) != len(s.Attributes) {
		return nil
	}
	return out
}

// get fills a model. It leaves a value that does not fit to the framework, which reports it.
func (k *Kind[M, O, P]) get(ctx context.Context, raw tftypes.Value, m *M, otherwise func(context.Context, any) diag.Diagnostics) diag.Diagnostics {
	k.layout.once.Do(func() { k.layout.fields = layoutOf(reflect.TypeFor[M](), k.Schema) })
	if fill(ctx, k.layout.fields, raw, reflect.ValueOf(m).Elem()) {
		return nil
	}
	return otherwise(ctx, m)
}

func fill(ctx context.Context, fields []field, raw tftypes.Value, model reflect.Value) bool {
	var values map[string]tftypes.Value
	if len(fields) == 0 || raw.IsNull() || !raw.IsKnown() || raw.As(&values) != nil {
		return false
	}
	for _, f := range fields {
		v, err := f.typ.ValueFromTerraform(ctx, values[f.name])
		if err != nil || reflect.TypeOf(v) != f.goes {
			return false
		}
		if checked, ok := v.(xattr.ValidateableAttribute); ok {
			var resp xattr.ValidateAttributeResponse
			checked.ValidateAttribute(ctx, xattr.ValidateAttributeRequest{Path: path.Root(f.name)}, &resp)
			if len(resp.Diagnostics) > 0 {
				return false
			}
		}
		model.FieldByIndex(f.index).Set(reflect.ValueOf(v))
	}
	return true
}
