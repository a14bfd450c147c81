package service

import (
	"context"
	"regexp"

	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// imageAttributes adds the attributes of a container image, and those that say who reaches a service.
func imageAttributes(all map[string]schema.Attribute) {
	all["image"] = optional("The container image that its programs run from, such as `nginx:1.27`, in place of a `bundle`. " +
		"An apply waits until a server has pulled it, and fails if the pull does.")
	all["user"] = optional("The user of the image as which the program runs: a name or a number, and an optional `:GROUP`. Left out: the image's.")
	all["writable_root"] = schema.BoolAttribute{
		Optional: true, // a default would plan a change for every state that lacks the attribute
		MarkdownDescription: "Whether the program may change the files of its image. " +
			"The changes count towards `storage_quota`, and go with the instance or the image. Default `false`.",
	}
	all["stop_signal"] = optional("The signal that asks the program to end, such as `SIGINT`. Left out: the image's, or `SIGTERM`.")
	all["health_command"] = optional("A shell line whose exit code 0 means healthy, in place of `health`. `none` turns off the check of an image.")
	all["listen"] = amount("A port on which every server accepts TCP connections for its instances. Left out: none.")
	all["internal"] = schema.BoolAttribute{
		Optional: true,
		MarkdownDescription: "Whether it has no hosts below the cluster's domain. " +
			"Internal names, `listen` and routes still reach it. Default `false`.",
	}
	all["allow"] = schema.ListAttribute{
		Optional: true, ElementType: types.StringType, Validators: []validator.List{listvalidator.NoNullValues(), someCallers{}},
		MarkdownDescription: "The instances that may call it by its internal name, such as `shop:*`, `shop:alice` or `*:{id}`. " +
			"`none` alone lets nobody call. Left out: instances with the same id.",
	}
}

// someCallers refuses an empty allow. It reads as "nobody", and the API takes it for the default.
type someCallers struct{}

func (someCallers) Description(context.Context) string {
	return `allow = [] names no callers: write ["none"] to let nobody call, or leave allow out for the default`
}

func (v someCallers) MarkdownDescription(ctx context.Context) string { return v.Description(ctx) }

func (v someCallers) ValidateList(ctx context.Context, req validator.ListRequest, resp *validator.ListResponse) {
	if list := req.ConfigValue; !list.IsNull() && !list.IsUnknown() && len(list.Elements()) == 0 {
		resp.Diagnostics.AddAttributeError(req.Path, "Empty allow", v.Description(ctx))
	}
}

var loginAdvice = regexp.MustCompile(`(run|log in( again)? with) 'ten registry login[^']*'( again)?`)

// withLoginAdvice rewords the reason of a refused pull, which the server writes for the command line.
func withLoginAdvice(err error) error {
	if err == nil || !loginAdvice.MatchString(err.Error()) {
		return err
	}
	const advice = "give a ten_image_registry the login in username and password_wo, and raise its password_wo_version"
	return api.Errorf(api.CodeOf(err), "%s", loginAdvice.ReplaceAllString(err.Error(), advice))
}

// withImage gives an attribute another default where the service has an image.
func withImage(a schema.StringAttribute, byDefault string) schema.StringAttribute {
	a.PlanModifiers = append([]planmodifier.String{imageDefault(byDefault)}, a.PlanModifiers...)
	a.MarkdownDescription += " With an `image` the default is `" + byDefault + "`."
	return a
}

type imageDefault string

func (imageDefault) Description(context.Context) string { return "an image changes the default" }

func (d imageDefault) MarkdownDescription(ctx context.Context) string { return d.Description(ctx) }

func (d imageDefault) PlanModifyString(ctx context.Context, req planmodifier.StringRequest, resp *planmodifier.StringResponse) {
	if !req.ConfigValue.IsNull() {
		return
	}
	var image types.String
	resp.Diagnostics.Append(req.Config.GetAttribute(ctx, path.Root("image"), &image)...)
	if image.IsUnknown() { // it may turn out null
		resp.PlanValue = types.StringUnknown()
	} else if image.ValueString() != "" {
		resp.PlanValue = types.StringValue(string(d))
	}
}

func (m *Spec) expandImage(s *api.Service) {
	s.Image, s.User, s.WritableRoot = m.Image.ValueString(), m.User.ValueString(), m.WritableRoot.ValueBool()
	s.StopSignal, s.HealthCommand = signalName(m.StopSignal.ValueString()), m.HealthCommand.ValueString()
	s.Listen, s.Allow = managed.IntOr(m.Listen, 0), managed.Words[api.Callers](m.Allow)
	s.Internal = m.Internal.ValueBool()
	if s.Image != "" {
		s.Network = managed.TextOr(m.Network, api.NetworkPrivate)
		s.StartupTimeout = m.StartupTimeout.Duration(api.DefaultImageStartupTimeout)
	}
}

// signalName returns the API's spelling of a signal.
func signalName(written string) string {
	s := api.Service{StopSignal: written}
	s.SetDefaults()
	return s.StopSignal
}

func (m *Spec) flattenImage(s *api.Service) {
	m.Image, m.User = managed.Text(m.Image, s.Image), managed.Text(m.User, s.User)
	if s.WritableRoot || !m.WritableRoot.IsNull() {
		m.WritableRoot = types.BoolValue(s.WritableRoot)
	}
	if s.Internal || !m.Internal.IsNull() {
		m.Internal = types.BoolValue(s.Internal)
	}
	if m.StopSignal.IsUnknown() || signalName(m.StopSignal.ValueString()) != s.StopSignal {
		m.StopSignal = managed.Text(m.StopSignal, s.StopSignal)
	}
	m.HealthCommand = managed.Text(m.HealthCommand, s.HealthCommand)
	m.Listen, m.Allow = managed.Int(m.Listen, s.Listen), managed.TextList(m.Allow, s.Allow)
	if s.Command == "" && s.Args == nil { // null keeps the image's command, and [] drops it
		m.Args = types.ListNull(types.StringType)
	} else if s.Command == "" {
		m.Args = managed.TextList(types.ListValueMust(types.StringType, []attr.Value{}), s.Args)
	}
}
