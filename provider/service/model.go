package service

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/placement"
	"github.com/tenement-fleet/tenement/provider/internal/secretenv"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

// Spec is an api.Service in Terraform's types.
type Spec struct {
	Name           types.String `tfsdk:"name"`
	Command        types.String `tfsdk:"command"`
	Args           types.List   `tfsdk:"args"`
	Workdir        types.String `tfsdk:"workdir"`
	Env            types.Map    `tfsdk:"env"`
	SecretEnv      types.List   `tfsdk:"secret_env"`
	Socket         types.String `tfsdk:"socket"`
	Port           types.Int64  `tfsdk:"port"`
	Health         types.String `tfsdk:"health"`
	Metrics        types.String `tfsdk:"metrics"`
	HealthInterval units.Value  `tfsdk:"health_interval"`
	Isolation      types.String `tfsdk:"isolation"`
	Fallbacks      types.List   `tfsdk:"isolation_fallbacks"`
	Mounts         types.List   `tfsdk:"mounts"`
	Writable       types.List   `tfsdk:"writable"`
	Network        types.String `tfsdk:"network"`
	IdleTimeout    units.Value  `tfsdk:"idle_timeout"`
	StartupTimeout units.Value  `tfsdk:"startup_timeout"`
	RequestTimeout units.Value  `tfsdk:"request_timeout"`
	StopTimeout    units.Value  `tfsdk:"stop_timeout"`
	Restart        types.String `tfsdk:"restart"`
	MaxRestarts    types.Int64  `tfsdk:"max_restarts"`
	RestartWindow  units.Value  `tfsdk:"restart_window"`
	BackoffBase    units.Value  `tfsdk:"backoff_base"`
	BackoffMax     units.Value  `tfsdk:"backoff_max"`
	MemoryLimit    units.Value  `tfsdk:"memory_limit"`
	CPUShares      types.Int64  `tfsdk:"cpu_shares"`
	CPULimit       types.Int64  `tfsdk:"cpu_limit"`
	PidsLimit      types.Int64  `tfsdk:"pids_limit"`
	IOLimit        units.Value  `tfsdk:"io_limit"`
	StorageQuota   units.Value  `tfsdk:"storage_quota"`
	QuotaSoft      types.Bool   `tfsdk:"storage_quota_soft"`
	Replicas       types.Int64  `tfsdk:"storage_replicas"`
	ReplicateEvery units.Value  `tfsdk:"storage_replicate_every"`
	StoragePersist types.Bool   `tfsdk:"storage_persist"`
	Kernel         types.String `tfsdk:"kernel"`
	Rootfs         types.String `tfsdk:"rootfs"`
	Memory         units.Value  `tfsdk:"memory"`
	VCPUs          types.Int64  `tfsdk:"vcpus"`
	VsockPort      types.Int64  `tfsdk:"vsock_port"`
	SpawnOnRequest types.Bool   `tfsdk:"spawn_on_request"`
	MaxInstances   types.Int64  `tfsdk:"max_instances"`
	Placement      types.Object `tfsdk:"placement"`
	OnDisconnect   types.String `tfsdk:"on_disconnect"`
	Bundle         types.String `tfsdk:"bundle"`
	Build          types.String `tfsdk:"build"`
	Migrate        types.String `tfsdk:"migrate"`
	Rollout        types.Object `tfsdk:"rollout"`
	Jobs           types.Map    `tfsdk:"jobs"`
	Image          types.String `tfsdk:"image"`
	User           types.String `tfsdk:"user"`
	WritableRoot   types.Bool   `tfsdk:"writable_root"`
	StopSignal     types.String `tfsdk:"stop_signal"`
	HealthCommand  types.String `tfsdk:"health_command"`
	Listen         types.Int64  `tfsdk:"listen"`
	Internal       types.Bool   `tfsdk:"internal"`
	Allow          types.List   `tfsdk:"allow"`
}

// Model is a ten_service.
type Model struct {
	Spec
	EnvWO        types.Map      `tfsdk:"env_wo"`
	EnvWOVersion types.Int64    `tfsdk:"env_wo_version"`
	Timeouts     timeouts.Value `tfsdk:"timeouts"`
	NotReady     types.String   `tfsdk:"unready"`
}

// Unready implements managed.Waiter.
func (m *Model) Unready() *types.String { return &m.NotReady }

// Flatten implements managed.Model. The state has the bundle only if the configuration names one,
// so that ten deploy is no drift.
func (m *Model) Flatten(ctx context.Context, s *api.Service) diag.Diagnostics {
	named := m.Bundle
	diags := m.Spec.Flatten(ctx, s)
	if m.Bundle = named; named.ValueString() != "" {
		m.Bundle = types.StringValue(cmp.Or(s.Bundle, api.BundleNone))
	}
	return diags
}

// Options implements managed.Model. A configuration that names the bundle or an image answers for every
// rollout, also for that of an apply which was killed before it wrote its state.
func (m *Model) Options() managed.Options {
	return managed.Options{WaitFor: "rolled out", Timeouts: m.Timeouts, Strict: m.Bundle.ValueString() != "" || m.Image.ValueString() != ""}
}

// defaults is what the API fills in.
func defaults() *api.Service {
	s := &api.Service{Args: []string{}}
	s.SetDefaults()
	return s
}

// Expand implements managed.Model. It has the names of secret variables, not their values.
func (m *Spec) Expand(ctx context.Context) (*api.Service, diag.Diagnostics) {
	d := defaults()
	rules, diags := placement.Expand(ctx, m.Placement)
	persist := m.StoragePersist.IsNull() || m.StoragePersist.IsUnknown() || m.StoragePersist.ValueBool()
	s := &api.Service{
		Name: m.Name.ValueString(), Command: m.Command.ValueString(), Args: managed.Texts(m.Args),
		Workdir: m.Workdir.ValueString(), Env: managed.Map(m.Env), SecretEnv: managed.Texts(m.SecretEnv), Socket: m.Socket.ValueString(),
		Health: m.Health.ValueString(), HealthInterval: m.HealthInterval.Duration(d.HealthInterval), Metrics: m.Metrics.ValueString(),
		Isolation: managed.TextOr(m.Isolation, d.Isolation), IsolationFallbacks: managed.Words[api.Isolation](m.Fallbacks),
		Mounts: managed.Words[api.Mount](m.Mounts), Network: managed.TextOr(m.Network, api.Network("")),
		Port: managed.IntOr(m.Port, 0), Writable: managed.Words[string](m.Writable),
		IdleTimeout: m.IdleTimeout.Duration(0), StartupTimeout: m.StartupTimeout.Duration(d.StartupTimeout),
		RequestTimeout: m.RequestTimeout.Duration(d.RequestTimeout), StopTimeout: m.StopTimeout.Duration(d.StopTimeout),
		Restart: managed.TextOr(m.Restart, d.Restart), MaxRestarts: managed.IntOr(m.MaxRestarts, d.MaxRestarts),
		RestartWindow: m.RestartWindow.Duration(d.RestartWindow),
		BackoffBase:   m.BackoffBase.Duration(d.BackoffBase), BackoffMax: m.BackoffMax.Duration(d.BackoffMax),
		MemoryLimit: m.MemoryLimit.Size(), CPUShares: managed.IntOr(m.CPUShares, 0),
		CPULimit: managed.IntOr(m.CPULimit, 0), PidsLimit: managed.IntOr(m.PidsLimit, 0), IOLimit: m.IOLimit.Size(),
		StorageQuota: m.StorageQuota.Size(), StorageQuotaSoft: m.QuotaSoft.ValueBool(), StoragePersist: &persist,
		StorageReplicas: managed.IntOr(m.Replicas, 0), StorageReplicateEvery: m.ReplicateEvery.Duration(0),
		Kernel: m.Kernel.ValueString(), Rootfs: m.Rootfs.ValueString(), Memory: m.Memory.Size(),
		VCPUs: managed.IntOr(m.VCPUs, 0), VsockPort: managed.IntOr(m.VsockPort, 0),
		SpawnOnRequest: m.SpawnOnRequest.ValueBool(), MaxInstances: managed.IntOr(m.MaxInstances, d.MaxInstances),
		Placement: rules, OnDisconnect: managed.TextOr(m.OnDisconnect, api.OnDisconnect("")),
		Bundle: m.Bundle.ValueString(), Build: m.Build.ValueString(), Migrate: m.Migrate.ValueString(),
		RolloutRules: expandRules(m.Rollout), Jobs: expandJobs(m.Jobs),
		Source: api.SourceAPI,
	}
	if m.ReplicateEvery.Duration(api.DefaultReplicateEvery) == 0 { // the API would take it for the default
		diags.AddAttributeError(path.Root("storage_replicate_every"), "Invalid storage_replicate_every", "Got zero, want 1s to 24h.")
	}
	m.expandImage(s)
	canonical(s)
	return s, diags
}

// replicateEvery leaves the default null, so that a state without the attribute plans no change.
func replicateEvery(was units.Value, s *api.Service) units.Value {
	if s.StorageReplicateEvery == 0 && (was.IsNull() || was.IsUnknown()) {
		return units.Null(units.DurationKind)
	}
	return units.FromDuration(was, s.ReplicateEvery())
}

// canonical gives the API's form to fields that have several forms.
func canonical(s *api.Service) {
	if s.Args == nil {
		if words, err := api.SplitWords(s.Command); err == nil && len(words) > 0 {
			s.Command, s.Args = words[0], words[1:]
		}
	}
	if s.Placement.IsZero() {
		s.Placement = nil
	}
	if s.OnDisconnect == api.DisconnectReplace {
		s.OnDisconnect = ""
	}
	if s.StorageReplicateEvery == api.DefaultReplicateEvery {
		s.StorageReplicateEvery = 0
	}
	if s.Network == api.NetworkHost && s.Image == "" {
		s.Network = ""
	}
}

// Flatten makes the attributes describe all of a service.
func (m *Spec) Flatten(ctx context.Context, s *api.Service) diag.Diagnostics {
	m.flattenProgram(s)
	m.flattenImage(s)
	m.HealthInterval = units.FromDuration(m.HealthInterval, s.HealthInterval)
	m.IdleTimeout = units.FromDuration(m.IdleTimeout, s.IdleTimeout)
	m.StartupTimeout = units.FromDuration(m.StartupTimeout, s.StartupTimeout)
	m.RequestTimeout = units.FromDuration(m.RequestTimeout, s.RequestTimeout)
	m.StopTimeout = units.FromDuration(m.StopTimeout, s.StopTimeout)
	m.Restart = types.StringValue(string(s.Restart))
	m.MaxRestarts = types.Int64Value(int64(s.MaxRestarts))
	m.RestartWindow = units.FromDuration(m.RestartWindow, s.RestartWindow)
	m.BackoffBase = units.FromDuration(m.BackoffBase, s.BackoffBase)
	m.BackoffMax = units.FromDuration(m.BackoffMax, s.BackoffMax)
	m.MemoryLimit = units.FromSize(m.MemoryLimit, s.MemoryLimit)
	m.CPUShares = managed.Int(m.CPUShares, s.CPUShares)
	m.CPULimit = managed.Int(m.CPULimit, s.CPULimit)
	m.PidsLimit = managed.Int(m.PidsLimit, s.PidsLimit)
	m.IOLimit = units.FromSize(m.IOLimit, s.IOLimit)
	m.QuotaSoft = types.BoolValue(s.StorageQuotaSoft)
	m.Replicas = managed.Int(m.Replicas, s.StorageReplicas)
	m.ReplicateEvery = replicateEvery(m.ReplicateEvery, s)
	m.StorageQuota = units.FromSize(m.StorageQuota, s.StorageQuota)
	m.StoragePersist = types.BoolValue(s.Persist())
	m.Kernel = managed.Text(m.Kernel, s.Kernel)
	m.Rootfs = managed.Text(m.Rootfs, s.Rootfs)
	m.Memory = units.FromSize(m.Memory, s.Memory)
	m.VCPUs = managed.Int(m.VCPUs, s.VCPUs)
	m.VsockPort = managed.Int(m.VsockPort, s.VsockPort)
	m.SpawnOnRequest = types.BoolValue(s.SpawnOnRequest)
	m.MaxInstances = types.Int64Value(int64(s.MaxInstances))
	m.OnDisconnect = types.StringValue(string(s.Disconnect()))
	m.Bundle, m.Build, m.Migrate = managed.Text(m.Bundle, s.Bundle), managed.Text(m.Build, s.Build), managed.Text(m.Migrate, s.Migrate)
	m.Rollout, m.Jobs = flattenRules(m.Rollout, s.RolloutRules), flattenJobs(m.Jobs, s.Jobs)
	var diags diag.Diagnostics
	m.Placement, diags = placement.Flatten(ctx, m.Placement, s.Placement)
	return diags
}

// flattenProgram keeps command and args while they mean the same program: a command written as
// one line stays one line.
func (m *Spec) flattenProgram(s *api.Service) {
	was := api.Service{Command: m.Command.ValueString(), Args: managed.Texts(m.Args)}
	canonical(&was)
	is := api.Service{Command: s.Command, Args: s.Args}
	canonical(&is)
	if was.Command != is.Command || !slices.Equal(was.Args, is.Args) || m.Command.IsNull() {
		m.Command, m.Args = managed.Text(m.Command, s.Command), managed.TextList(m.Args, s.Args)
	}
	if m.Args.IsNull() || m.Args.IsUnknown() {
		m.Args = types.ListNull(types.StringType)
	}
	m.Name = types.StringValue(s.Name)
	m.Workdir = managed.Text(m.Workdir, s.Workdir)
	m.Env = secretenv.Flatten(m.Env, m.SecretEnv, s.Redacted().Env)
	m.SecretEnv = managed.TextList(m.SecretEnv, s.SecretEnv)
	m.Socket = managed.Text(m.Socket, s.Socket)
	m.Health = managed.Text(m.Health, s.Health)
	m.Metrics = managed.Text(m.Metrics, s.Metrics)
	m.Isolation = types.StringValue(string(s.Isolation))
	m.Fallbacks = managed.TextList(m.Fallbacks, s.IsolationFallbacks)
	m.Mounts = managed.TextList(m.Mounts, s.Mounts)
	m.Writable = managed.TextList(m.Writable, s.Writable)
	m.Port = managed.Int(m.Port, s.Port)
	m.Network = types.StringValue(string(s.NetworkOrHost()))
}
