package functions

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/function"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/instance"
	"github.com/tenement-fleet/tenement/provider/service"
)

// ParseFile reads a tenement.toml. It is Parse of package config, so that the format has one
// reader. The program passes it in, since the provider must not import the server.
type ParseFile func(data []byte, dir string) ([]*api.Service, []api.Ref, error)

// ParseSettings reads the settings that a tenement.toml gives its instances; see [ParseFile].
type ParseSettings func(data []byte, dir string) (map[api.Ref]*api.Settings, error)

// byInstance returns the settings of each of the instances, by service:id.
func (parse ParseSettings) byInstance(ctx context.Context, text, dir string, instances []api.Ref) (types.Map, *function.FuncError) {
	var found map[api.Ref]*api.Settings
	if parse != nil {
		var err error
		if found, err = parse([]byte(text), dir); err != nil {
			return types.Map{}, function.NewArgumentFuncError(0, err.Error())
		}
	}
	all := map[string]instance.Settings{}
	for _, ref := range instances {
		all[ref.String()] = instance.SettingsOf(found[ref])
	}
	out, diags := types.MapValueFrom(ctx, types.ObjectType{AttrTypes: instance.SettingsTypes()}, all)
	return out, function.FuncErrorFromDiags(ctx, diags)
}

// NewTenementTOML returns the function tenement_toml, which then finds no settings of instances.
func NewTenementTOML(parse ParseFile) func() function.Function {
	return NewTenementTOMLWith(parse, nil)
}

// NewTenementTOMLWith returns the function tenement_toml.
func NewTenementTOMLWith(parse ParseFile, parseSettings ParseSettings) func() function.Function {
	object := types.ObjectType{AttrTypes: service.AttributeTypes()}
	refs := types.ObjectType{AttrTypes: refTypes}
	result := map[string]attr.Type{"services": types.MapType{ElemType: object}, "instances": types.MapType{ElemType: refs}}
	result["settings"] = types.MapType{ElemType: types.ObjectType{AttrTypes: instance.SettingsTypes()}}
	definition := function.Definition{
		Summary: "What a tenement.toml declares",
		MarkdownDescription: "Reads the text of a `tenement.toml` by the server's own rules: an object of `services`, by name, each with the attributes of " +
			"`ten_service`, and `instances`, by `service:id`, each of `service` and `id`. Both are made for `for_each`. What `[settings]` says of services is " +
			"in them; `[routing]` and `[cluster]` are the server's own. " +
			"The result's `settings` has each instance's own `env`, `secret_env` and limits, by `service:id`. " +
			"Of the variables in `secret_env` the names are there, not the values: give those by `env_wo`.\n\n" +
			"A second argument is the directory that the file has on the servers, from which relative paths start; without it they stay as they are.",
		Parameters:        []function.Parameter{function.StringParameter{Name: "text", MarkdownDescription: "The text, usually of `file(\"tenement.toml\")`."}},
		VariadicParameter: function.StringParameter{Name: "dir", MarkdownDescription: "The file's directory on the servers, an absolute path; at most one."},
		Return:            function.ObjectReturn{AttributeTypes: result},
	}
	run := func(ctx context.Context, req function.RunRequest, resp *function.RunResponse) {
		var text string
		var dirs []string
		if resp.Error = req.Arguments.Get(ctx, &text, &dirs); resp.Error != nil {
			return
		}
		dir := ""
		switch len(dirs) {
		case 0:
		case 1:
			dir = dirs[0]
		default:
			resp.Error = function.NewArgumentFuncError(2, "there is one directory at most")
			return
		}
		services, instances, err := parse([]byte(text), dir)
		if err != nil {
			resp.Error = function.NewArgumentFuncError(0, err.Error())
			return
		}
		all, byRef := map[string]attr.Value{}, map[string]attr.Value{}
		for _, s := range services {
			o, diags := service.Object(ctx, s)
			if resp.Error = function.FuncErrorFromDiags(ctx, diags); resp.Error != nil {
				return
			}
			all[s.Name] = o
		}
		for _, ref := range instances {
			byRef[ref.String()] = refObject(ref)
		}
		var settings types.Map
		if settings, resp.Error = parseSettings.byInstance(ctx, text, dir, instances); resp.Error != nil {
			return
		}
		resp.Error = resp.Result.Set(ctx, types.ObjectValueMust(result, map[string]attr.Value{
			"services": types.MapValueMust(object, all), "instances": types.MapValueMust(refs, byRef), "settings": settings,
		}))
	}
	return func() function.Function { return simple{name: "tenement_toml", definition: definition, run: run} }
}
