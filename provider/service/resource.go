// Package service is the resource and the data source ten_service.
package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework/list"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64default"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/placement"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

// New returns the resource.
func New() resource.Resource { return managed.New(kind()) }

// NewList returns the list resource: the services that no tenement.toml declares.
func NewList() list.ListResource { return managed.NewList(kind()) }

// kind is made once: Terraform's every call begins with New.
var kind = sync.OnceValue(func() *managed.Kind[Model, api.Service, *Model] {
	return &managed.Kind[Model, api.Service, *Model]{
		Type: "service", Title: "service", Schema: resourceSchema(),
		Identity: []managed.IdentityAttribute{{Name: "name", About: "The service's name."}},
		ParseKey: func(id string) (managed.Key, error) {
			if !api.ValidName(id) {
				return nil, &api.FieldError{Field: "name", Got: id, Want: "the name of a service"}
			}
			return managed.Key{id}, nil
		},
		KeyOf: func(s *api.Service) managed.Key { return managed.Key{s.Name} },
		Get: func(ctx context.Context, c *client.Client, k managed.Key) (*api.Service, error) {
			return c.Service(ctx, k[0])
		},
		Put: put,
		Delete: func(ctx context.Context, c *client.Client, s *api.Service, ifMatch *uint64) error {
			return c.DeleteService(ctx, s.Name, ifMatch)
		},
		Validate: validate,
		Revision: func(s *api.Service) uint64 { return s.Revision },
		Created:  func(s *api.Service) time.Time { return s.CreatedAt },
		Same:     same,
		Claim: func(s *api.Service) error {
			if s.Source == api.SourceFile {
				return api.Errorf(api.CodeConflict, "it is declared in the tenement.toml of a server: take it out there first")
			}
			return nil
		},
		List: func(ctx context.Context, c *client.Client, _ string) ([]*api.Service, error) {
			all, err := c.Services(ctx)
			for _, s := range all {
				s.Env = nil // it may be secret, and what is found is often turned into a configuration
			}
			return slices.DeleteFunc(all, func(s *api.Service) bool { return s.Source == api.SourceFile }), err
		},
		LooksAt: map[string][]string{
			"command": {"args", "image"}, "isolation_fallbacks": {"isolation"}, "backoff_max": {"backoff_base"},
			"user": {"image"}, "writable_root": {"image"}, "writable": {"image"},
		},
		InUse: inUse, Secrets: secrets, Check: check, Plan: plan, Wait: rolledOut, Track: trackSecrets,
		Unready: func(_ context.Context, _ *client.Client, s *api.Service, _ string) (string, error) {
			return progress(s), nil
		},
	}
})

// same compares what users write, as far as the API returns it, whoever has written it.
func same(got, want *api.Service) bool {
	x, y := *got.Redacted(), *want.Redacted()
	if y.Bundle == "" || y.Bundle == api.BundleNone && x.Bundle == "" {
		y.Bundle = x.Bundle
	}
	x.Source, y.Source, x.SourceNode, y.SourceNode = "", "", "", ""
	return x.Equal(&y)
}

// inUse refuses to remove a service that still has declared instances or fleets, which the API
// would remove with it. Instances that requests have made belong to the service.
func inUse(ctx context.Context, c *client.Client, s *api.Service) error {
	instances, err := c.Instances(ctx, client.InstanceQuery{Service: s.Name})
	if err != nil {
		return err
	}
	fleets, err := c.Fleets(ctx, s.Name)
	if err != nil {
		return err
	}
	var left []string
	replace := "terraform apply -replace=ten_service.NAME"
	if len(fleets) > 0 {
		replace += " -replace=ten_fleet.NAME"
	}
	for _, f := range fleets {
		left = append(left, "fleet "+f.Ref().String())
	}
	for _, i := range instances {
		if i.Source != api.SourceRequest && i.Fleet == "" {
			left = append(left, "instance "+i.Ref().String())
		}
	}
	if len(left) > len(fleets) {
		replace += " -replace=ten_instance.NAME"
	}
	const few = 5
	switch n := len(left); {
	case n == 0:
		return nil
	case n > few:
		left = append(left[:few], fmt.Sprintf("%d more", n-few))
	}
	return api.Errorf(api.CodeConflict, "it still has %s, which would go with it. Destroy them first; those of this configuration go first by "+
		"themselves where they say service = ten_service.NAME.name, unless it is to be replaced: then name each of them too, by its address in "+
		"`terraform state list`:\n\n  %s\n\nTo start its programs anew, `ten restart %s` is enough. What Terraform does not manage, `ten stop %[3]s:ID --purge` removes",
		strings.Join(left, ", "), replace, s.Name)
}

func optional(about string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, MarkdownDescription: about}
}

func choice[T ~string](about string, byDefault T, all []T) schema.StringAttribute {
	names := make([]string, len(all))
	for i, v := range all {
		names[i] = "`" + string(v) + "`"
	}
	return schema.StringAttribute{
		Optional: true, Computed: true, Default: stringdefault.StaticString(string(byDefault)),
		MarkdownDescription: fmt.Sprintf("%s One of %s; default `%s`.", about, strings.Join(names, ", "), byDefault),
	}
}

func number(about string, byDefault int, rules ...validator.Int64) schema.Int64Attribute {
	return schema.Int64Attribute{
		Optional: true, Computed: true, Default: int64default.StaticInt64(int64(byDefault)), Validators: rules,
		MarkdownDescription: fmt.Sprintf("%s Default `%d`.", about, byDefault),
	}
}

func amount(about string) schema.Int64Attribute {
	return schema.Int64Attribute{Optional: true, MarkdownDescription: about}
}

func duration(about string, byDefault api.Duration) schema.StringAttribute {
	return units.Attribute(units.DurationType, about, byDefault.String())
}

func size(about string) schema.StringAttribute { return units.Attribute(units.SizeType, about, "") }

func yesNo(about string, byDefault bool) schema.BoolAttribute {
	return schema.BoolAttribute{
		Optional: true, Computed: true, Default: booldefault.StaticBool(byDefault),
		MarkdownDescription: fmt.Sprintf("%s Default `%t`.", about, byDefault),
	}
}

const (
	placeholders = " May hold the placeholders `{name}`, `{id}`, `{data_dir}`, `{port}` and `{socket}`."
	microVM      = ", for the levels `firecracker` and `qemu`, which no node offers yet."
)

func resourceSchema() schema.Schema {
	all := attributes()
	all["timeouts"], all["unready"] = managed.TimeoutsAttribute(), managed.UnreadyAttribute()
	return schema.Schema{
		MarkdownDescription: "A service: the template that instances and fleets are copies of. Destroying one that still has declared instances or fleets is refused. " +
			"To replace one, replace these too: `terraform apply -replace=ten_service.web -replace=ten_instance.blue`.",
		Attributes: all,
	}
}

// attributes returns the attributes that describe a service.
func attributes() map[string]schema.Attribute {
	d := defaults()
	all := map[string]schema.Attribute{
		"name":    managed.NameAttribute("The service's name: 1 to 63 of `a-z 0-9 _ -`. Another name is another service."),
		"command": optional("The program: a name looked up in PATH, or a path. Without `args` it is split as a shell splits words. Required without an `image`, whose entrypoint and command it replaces." + placeholders),
		"args": schema.ListAttribute{
			Optional: true, ElementType: types.StringType, MarkdownDescription: "The program's arguments. Without `command` they replace the command of the `image`, and `[]` drops that." + placeholders,
			Validators: []validator.List{listvalidator.NoNullValues()},
		},
		"workdir": optional("The directory that the program is started in." + placeholders),
		"env": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "The program's environment. It is kept in the state: what is secret belongs into `env_wo`." + placeholders,
		},
		"env_wo": schema.MapAttribute{
			Optional: true, Sensitive: true, WriteOnly: true, ElementType: types.StringType,
			MarkdownDescription: "More of the program's environment, which Terraform keeps neither in the state nor in the plan. Write-only: needs Terraform 1.11. " +
				"Values are written when the service is created, when a name is new, and when `env_wo_version` changes; the cluster tells them to the programs only. " +
				"Left out, the service keeps the secret variables that it has; `{}` removes them.",
		},
		"env_wo_version": schema.Int64Attribute{Optional: true, MarkdownDescription: "Change it to have the values of `env_wo` written again."},
		"secret_env": schema.ListAttribute{
			Computed: true, ElementType: types.StringType,
			MarkdownDescription: "The names of the service's secret variables: those of `env_wo`, or what it has where that is left out. Their values are nowhere in Terraform.",
		},
		"socket":    optional("The unix socket on which the program listens instead of PORT." + placeholders),
		"health":    optional("The HTTP path whose 200 means healthy. Without one, accepting connections does."),
		"metrics":   optional("The HTTP path of the program's metrics for Prometheus. Each server exports those of its instances that are awake. A change restarts nothing."),
		"isolation": choice("How strongly instances are set apart; `ten doctor` tells what works on a server.", d.Isolation, api.Isolations()),
		"isolation_fallbacks": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "The levels that take its place, in order of preference, on a node where `isolation` does not work. Left out, such a node runs no instance of it.",
		},
		"mounts": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Further paths of the node that the program sees, as `SOURCE[:TARGET][:ro|:rw]`, both absolute; `ro`, to read only, is the default.",
		},
		"network": withImage(choice("The network that the program is on: the node's, a private one with ports of its own, or none, and then it is reached through its unix socket only.",
			api.NetworkHost, api.Networks()), string(api.NetworkPrivate)),
		"restart": choice("When a program that ended is started again.", d.Restart, api.RestartPolicies()),
		"max_restarts": number("How many restarts within `restart_window` are allowed; one more and the instance is failed. -1 allows none.",
			d.MaxRestarts, int64validator.NoneOf(0)),
		"cpu_shares":         amount("Its weight when instances compete for the CPU, 1 to 10000. Left out, it weighs 100. Placement also reserves a value that is set: a node has 1024 for each CPU, times its `cpu_overcommit`."),
		"cpu_limit":          amount("The most CPU that it gets, in percent of one. Left out: no limit."),
		"pids_limit":         amount("How many processes and threads it may have. Left out: 512, and no limit at level `process`."),
		"storage_quota_soft": yesNo("Whether `storage_quota` is measured and reported only.", false),
		"storage_persist":    yesNo("Whether an instance's data stays when it is stopped or removed; falling asleep never removes any.", true),
		"kernel":             optional("The kernel's path" + microVM),
		"vcpus":              amount("Its CPUs" + microVM),
		"vsock_port":         amount("The vsock port that the program listens on" + microVM),
		"spawn_on_request":   yesNo("Whether a request for an unknown id creates that instance.", false),
		"max_instances":      number("How many instances it may have.", d.MaxInstances),
		"placement":          placement.Attribute("Which nodes may run its instances, and which do so best. Left out: any node, spread over nodes."),
		"on_disconnect": choice("What becomes of an instance on a node that is cut off: started elsewhere if it has a replica or no data, started elsewhere without its data, kept where it is, or stopped before it goes on as with replace.",
			api.DisconnectReplace, api.OnDisconnects()),
	}
	placeAttributes(all)
	deployAttributes(all)
	imageAttributes(all)
	times(all, d)
	return all
}

// placeAttributes adds where a program has its files and listens.
func placeAttributes(all map[string]schema.Attribute) {
	all["writable"], all["port"] = writableAttribute(), portAttribute()
	all["storage_replicas"] = amount("How many other servers keep a replica of each instance's data, up to 4. Left out: none.")
	all["rootfs"] = optional("What the program sees as `/`: a directory of the node, for a microVM an image. Left out: the node's own system directories.")
}

// times adds the durations and sizes.
func times(all map[string]schema.Attribute, d *api.Service) {
	all["health_interval"] = duration("The time between two health checks.", d.HealthInterval)
	all["idle_timeout"] = duration("An instance without an open request for that long is put to sleep; `0s`: never.", d.IdleTimeout)
	all["startup_timeout"] = withImage(duration("How long a program may take until it accepts connections.", d.StartupTimeout), api.DefaultImageStartupTimeout.String())
	all["request_timeout"] = duration("How long the first byte of an answer may take.", d.RequestTimeout)
	all["stop_timeout"] = duration("The grace between `stop_signal` and SIGKILL.", d.StopTimeout)
	all["restart_window"] = duration("The window of `max_restarts`.", d.RestartWindow)
	all["backoff_base"] = duration("The wait before the first restart; it doubles.", d.BackoffBase)
	all["backoff_max"] = duration("The longest wait before a restart.", d.BackoffMax)
	all["storage_replicate_every"] = units.Attribute(units.DurationType, "The time between two replicas of an instance that is awake. Left out: `5m`.", "")
	all["memory_limit"] = size("The memory that an instance may use, such as `512MiB`; it also counts when a node is chosen. Left out: no limit.")
	all["io_limit"] = size("What an instance may read, and write, from and to the disk a second. Left out: no limit.")
	all["storage_quota"] = size("How large an instance's data may become; it also counts when a node is chosen. Left out: no limit.")
	all["memory"] = size("Its memory" + microVM)
}

func writableAttribute() schema.Attribute {
	return schema.ListAttribute{
		Optional: true, ElementType: types.StringType, Validators: []validator.List{listvalidator.NoNullValues()},
		MarkdownDescription: "Folders below `workdir` that hold data, such as `media`. Each instance gets its own in its data directory, filled once from `workdir`. With an `image` they may be absolute.",
	}
}

func portAttribute() schema.Attribute {
	return amount("A fixed `PORT`, for a program whose clients connect to it directly. A node holds one instance with that port, of whichever service, but any number on private networks. " +
		"Left out: a free port at each start, or the port of the `image`.")
}
