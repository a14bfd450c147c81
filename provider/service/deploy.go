package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/mapvalidator"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/cron"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

// deployAttributes adds the attributes that say how a program reaches its instances, and the jobs.
func deployAttributes(all map[string]schema.Attribute) {
	all["bundle"] = optional("The `digest` of the `ten_bundle` that its programs run from. `command` and `workdir` are then relative to the bundle, which is at `/app`. " +
		"Left out, the service keeps whatever bundle `ten deploy` gives it; `none` removes the bundle.")
	all["build"] = optional("A shell line, such as `npm ci && npm run build`. One server runs it in the bundle, and the programs run from the result.")
	all["migrate"] = optional("A shell line that adapts an instance's data before a new revision starts on them. A snapshot is taken first.")
	all["rollout"] = schema.SingleNestedAttribute{
		Optional: true,
		MarkdownDescription: "How a changed program reaches the instances: one, then a tenth, then the rest. " +
			"An apply waits for that, and fails if the service goes back. The next plan then shows the change again.",
		Attributes: map[string]schema.Attribute{
			"trial":          optionalDuration("How long the instances of each step must stay healthy.", api.DefaultTrial),
			"timeout":        optionalDuration("How long a server may take to fetch the bundle, and an instance for its snapshot and `migrate`.", api.DefaultRolloutTimeout),
			"lazy":           schema.BoolAttribute{Optional: true, MarkdownDescription: "Whether sleeping instances get the revision only at their next wake. Default `false`: each is started once to prove it."},
			"guard":          amount(fmt.Sprintf("The service goes back when the new revision's share of 5xx answers is that many percentage points above the old one's; `0` turns the guard off. Default `%d`.", api.DefaultGuard)),
			"guard_requests": amount(fmt.Sprintf("How many requests the new revision answers before the guard judges. Default `%d`.", api.DefaultGuardRequests)),
		},
	}
	all["jobs"] = schema.MapNestedAttribute{
		Optional: true, Validators: []validator.Map{mapvalidator.NoNullValues()},
		MarkdownDescription: "Commands that run beside its programs, by name. A change of them restarts nothing.",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			// The API's rules demand it. With Required the framework refuses a job that is not known yet.
			"command":   optional("A shell line. Every job needs one."),
			"schedule":  optional("The five fields of cron, such as `0 3 * * *`, or `@daily` or `@every 90s`. Left out, the job runs only by hand."),
			"time_zone": optional("The zone of `schedule`, such as `Europe/Berlin`. Default `UTC`."),
			"per":       optional("`instance` (the default) runs it for each instance, beside its data. `service` runs it once, without data."),
			"timeout":   optionalDuration("How long a run may take.", api.DefaultRunTimeout),
		}},
	}
}

// optionalDuration is a duration whose default the cluster applies without storing it.
func optionalDuration(about string, byDefault api.Duration) schema.StringAttribute {
	return units.Attribute(units.DurationType, about+" Default `"+byDefault.String()+"`.", "")
}

var (
	rulesTypes = map[string]attr.Type{
		"trial": units.DurationType, "timeout": units.DurationType, "lazy": types.BoolType, "guard": types.Int64Type, "guard_requests": types.Int64Type,
	}
	jobType = types.ObjectType{AttrTypes: map[string]attr.Type{
		"command": types.StringType, "schedule": types.StringType, "time_zone": types.StringType, "per": types.StringType, "timeout": units.DurationType,
	}}
)

// part returns an attribute of an object; null if the object is missing, null or unknown.
func part[T attr.Value](object attr.Value, name string) T {
	o, _ := object.(types.Object)
	v, _ := o.Attributes()[name].(T)
	return v
}

func expandRules(o types.Object) *api.RolloutRules {
	r := &api.RolloutRules{
		Timeout: part[units.Value](o, "timeout").Duration(0), Lazy: part[types.Bool](o, "lazy").ValueBool(),
		GuardRequests: managed.IntOr(part[types.Int64](o, "guard_requests"), 0),
	}
	if trial := part[units.Value](o, "trial"); !trial.IsNull() {
		r.Trial = new(trial.Duration(api.DefaultTrial))
	}
	if guard := part[types.Int64](o, "guard"); !guard.IsNull() {
		r.Guard = new(managed.IntOr(guard, api.DefaultGuard))
	}
	if r.Equal(nil) {
		return nil
	}
	return r
}

// flattenRules keeps what was written while it means the same.
func flattenRules(was types.Object, r *api.RolloutRules) types.Object {
	switch {
	case !was.IsNull() && !was.IsUnknown() && expandRules(was).Equal(r):
		return was
	case r.Equal(nil):
		return types.ObjectNull(rulesTypes)
	}
	all := map[string]attr.Value{
		"trial": units.Null(units.DurationKind), "timeout": durationOrNull(r.Timeout), "lazy": types.BoolNull(),
		"guard": types.Int64Null(), "guard_requests": managed.Int(types.Int64Null(), r.GuardRequests),
	}
	if r.Trial != nil {
		all["trial"] = units.FromDuration(part[units.Value](was, "trial"), *r.Trial)
	}
	if r.Guard != nil {
		all["guard"] = types.Int64Value(int64(*r.Guard))
	}
	if r.Lazy {
		all["lazy"] = types.BoolValue(true)
	}
	return types.ObjectValueMust(rulesTypes, all)
}

func durationOrNull(d api.Duration) units.Value {
	null := units.Null(units.DurationKind)
	if d == 0 {
		return null
	}
	return units.FromDuration(null, d)
}

func expandJob(o attr.Value) api.Job {
	text := func(name string) string { return part[types.String](o, name).ValueString() }
	return api.Job{
		Command: text("command"), Schedule: text("schedule"), TimeZone: text("time_zone"), Per: api.JobScope(text("per")),
		Timeout: part[units.Value](o, "timeout").Duration(0),
	}
}

func expandJobs(m types.Map) map[string]api.Job {
	jobs := map[string]api.Job{}
	for name, o := range m.Elements() {
		jobs[name] = expandJob(o)
	}
	return jobs
}

// flattenJobs keeps each job as it was written while it means the same.
func flattenJobs(was types.Map, jobs map[string]api.Job) types.Map {
	written, all, null := was.Elements(), map[string]attr.Value{}, types.StringNull()
	if len(jobs) == 0 && (was.IsNull() || len(written) > 0) {
		return types.MapNull(jobType)
	}
	for name, j := range jobs {
		if o, ok := written[name]; ok && expandJob(o) == j {
			all[name] = o
			continue
		}
		all[name] = types.ObjectValueMust(jobType.AttrTypes, map[string]attr.Value{
			"command": types.StringValue(j.Command), "schedule": managed.Text(null, j.Schedule), "time_zone": managed.Text(null, j.TimeZone),
			"per": managed.Text(null, j.Per), "timeout": durationOrNull(j.Timeout),
		})
	}
	return types.MapValueMust(jobType, all)
}

// validate adds the check of schedules to the API's rules, and names fields as Terraform does.
func validate(s *api.Service) error {
	errs := api.FieldErrors(api.FieldsOf(s.Validate()))
	for i := range errs {
		if rest, ok := strings.CutPrefix(errs[i].Field, "rollout_rules."); ok {
			errs[i].Field = "rollout." + rest
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
		if j := s.Jobs[name]; j.Schedule != "" {
			_, err := cron.Parse(j.Schedule, j.TimeZone)
			if bad, ok := errors.AsType[*cron.Error](err); ok {
				errs = append(errs, api.FieldError{Field: "jobs." + name + "." + bad.Field, Got: bad.Got, Want: bad.Want})
			}
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return errs
}

// put writes a service. It explains a bundle that the cluster has removed since the plan was made.
func put(ctx context.Context, c *client.Client, s *api.Service, ifMatch *uint64) (*api.Service, error) {
	out, err := c.PutService(ctx, s, ifMatch)
	if api.ValidDigest(s.Bundle) && slices.ContainsFunc(api.FieldsOf(err), func(f api.FieldError) bool { return f.Field == "bundle" && f.Got == s.Bundle }) {
		return nil, &api.FieldError{Field: "bundle", Got: s.Bundle, Want: "a bundle that the cluster has. " +
			"The cluster removes an unused bundle after an hour. Plan and apply again, and its ten_bundle is pushed anew"}
	}
	return out, err
}

// rolledOut returns once the revision is promoted. After any other outcome s becomes the service as
// the cluster has it, so that the next plan shows the change again.
func rolledOut(ctx context.Context, c *client.Client, s *api.Service, _ string) error {
	if s.Rollout == nil {
		return nil
	}
	if s.Rollout.State == api.RolloutPaused { // Terraform would show nothing until the time-out
		return api.Errorf(api.CodeConflict, "its rollout is %s. Run 'ten rollout %s resume' or 'ten rollout %[2]s abort', and apply again", s.Rollout, s.Name)
	}
	last := s.Rollout
	outcome, err := c.FollowRollout(ctx, s, func(r *api.Rollout) { last = r })
	if errors.Is(err, context.DeadlineExceeded) {
		return api.Errorf(api.CodeTimeout, "the time-out ended during the rollout (%s). The rollout goes on, and the next apply waits for it again", last)
	}
	if err != nil {
		return err
	}
	if err = outcome.Err(); err == nil {
		s.Rollout = nil
	} else if outcome.Service != nil {
		*s = *outcome.Service
	}
	if outcome.Kind == api.HistoryHalted {
		all, _ := c.Instances(ctx, client.InstanceQuery{Service: s.Name}) // only for advice
		err = api.Errorf(api.CodeFailed, "%s%s", s.Halted(), settingsAdvice(all))
	}
	return withLoginAdvice(err)
}

// settingsAdvice names the way out if an instance's own settings may have halted a rollout. No apply
// can correct them then, because Terraform skips whatever depends on a resource that has failed.
func settingsAdvice(all []*api.Instance) string {
	for _, i := range all {
		if !i.Settings.Empty() && i.Observed != nil && i.Observed.Reason != "" && !i.Observed.Healthy {
			return fmt.Sprintf(".\n\nTerraform changes no instance while its service fails. If the own settings of %s are the cause, "+
				"correct them with 'ten env set %[1]s' or 'ten limits %[1]s', and apply again", i.Ref())
		}
	}
	return ""
}

// progress says how far the service's rollout is; "" without one.
func progress(s *api.Service) string {
	if s.Rollout == nil {
		return ""
	}
	return s.Rollout.String()
}
