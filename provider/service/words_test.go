package service

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
)

func TestEmptyAllow(t *testing.T) {
	all := map[string]schema.Attribute{}
	imageAttributes(all)
	of := func(values ...attr.Value) types.List { return types.ListValueMust(types.StringType, values) }
	for i, list := range []types.List{of(), of(types.StringValue("none")), types.ListNull(types.StringType), types.ListUnknown(types.StringType)} {
		var resp validator.ListResponse
		for _, v := range all["allow"].(schema.ListAttribute).Validators {
			v.ValidateList(t.Context(), validator.ListRequest{ConfigValue: list}, &resp)
		}
		if resp.Diagnostics.HasError() != (i == 0) {
			t.Errorf("%s: %v", list, resp.Diagnostics)
		}
	}
}

func TestLoginAdvice(t *testing.T) {
	err := withLoginAdvice(api.Errorf(api.CodeFailed, "r.test refuses user me: check the name, or run 'ten registry login r.test' again"))
	if text := err.Error(); !strings.HasSuffix(text, "password_wo_version") || strings.Contains(text, "ten registry") || api.CodeOf(err) != api.CodeFailed {
		t.Error(err)
	}
}
