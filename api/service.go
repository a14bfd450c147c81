package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// RestartPolicy says when an instance starts again after its program has ended.
type RestartPolicy string

// The restart policies.
const (
	RestartAlways    RestartPolicy = "always"     // whatever the exit code
	RestartOnFailure RestartPolicy = "on-failure" // a non-zero or unknown exit, or a failed health check
	RestartNever     RestartPolicy = "never"      // the instance is stopped (exit 0) or failed
)

// RestartPolicies lists every policy.
func RestartPolicies() []RestartPolicy {
	return []RestartPolicy{RestartAlways, RestartOnFailure, RestartNever}
}

// Source says who declared an object, and so who may remove it.
type Source string

// The sources.
const (
	SourceAPI     Source = "api"     // a client of the HTTP API
	SourceFile    Source = "file"    // tenement.toml: it is removed with its entry there
	SourceRequest Source = "request" // created by the first request for its host
	SourceFleet   Source = "fleet"   // a member of a fleet, made and removed with its replicas
)

// Sources lists every source.
func Sources() []Source { return []Source{SourceAPI, SourceFile, SourceRequest, SourceFleet} }

// Defaults of a Service; see [Service.SetDefaults].
const (
	DefaultStartupTimeout = Duration(10 * time.Second)
	DefaultRequestTimeout = Duration(30 * time.Second)
	DefaultStopTimeout    = Duration(10 * time.Second)
	DefaultHealthInterval = Duration(10 * time.Second)
	DefaultMaxRestarts    = 3
	DefaultRestartWindow  = Duration(300 * time.Second)
	DefaultBackoffBase    = Duration(time.Second)
	DefaultBackoffMax     = Duration(time.Minute)
	DefaultMaxInstances   = 1000
)

// Service is a named template of instances. Every change makes a new Revision.
//
// Command, Args, Workdir, Socket and the values of Env may hold the placeholders
// {name} {id} {data_dir} {port} {socket}, which are replaced for each instance.
type Service struct {
	Name string `json:"name"`
	// Command is the program: a name looked up in PATH, or a path. When Args is null,
	// SetDefaults splits Command as a shell splits words.
	Command string            `json:"command"`
	Args    []string          `json:"args"`
	Workdir string            `json:"workdir,omitempty"`
	Env     map[string]string `json:"env,omitempty"`
	// SecretEnv names the variables of Env whose values only the programs see, see [Service.Redacted].
	SecretEnv []string `json:"secret_env,omitempty"`
	// Bundle is the digest of the files that its programs run from. A write without it keeps the
	// stored one; [BundleNone] removes it.
	Bundle string `json:"bundle,omitempty"`
	// Image names the container image that its programs run from, in place of a Bundle. Command then
	// replaces the image's entrypoint and command, and Args without Command replace its command.
	Image string `json:"image,omitempty"`
	// User is the user of the image as which its programs run: NAME or UID, and an optional :GROUP.
	User string `json:"user,omitempty"`
	// WritableRoot lets a program change the files of its image. The changes count towards the quota,
	// and go with the instance or the image.
	WritableRoot bool `json:"writable_root,omitempty"`
	// Build is a shell line that one server runs in the bundle before any program starts from it.
	Build string `json:"build,omitempty"`
	// Built is the digest of the files that Build has left, or that were pulled for Image. The cluster sets it.
	Built string `json:"built,omitempty"`
	// Migrate is a shell line that adapts an instance's data before a new revision starts on them.
	Migrate string `json:"migrate,omitempty"`
	// RolloutRules say how a new revision reaches the instances; null takes the defaults.
	RolloutRules *RolloutRules `json:"rollout_rules,omitempty"`
	// Jobs are commands that run beside its programs, by name.
	Jobs map[string]Job `json:"jobs,omitempty"`
	// Socket is the path of a unix socket on which the program listens instead of
	// PORT; empty means {data_dir}'s own socket path, see SOCKET_PATH.
	Socket string `json:"socket,omitempty"`
	// Port is the TCP port that its programs get as PORT; 0 gives each start a free one. A node
	// holds at most one instance with that port, of whichever service, but for those on a private network.
	Port int `json:"port,omitempty"`
	// Listen is a port on which every server accepts TCP connections for its instances; 0 for none.
	Listen int `json:"listen,omitempty"`
	// Internal takes away its default hosts. Internal names, Listen and routes still lead to its instances.
	Internal bool `json:"internal,omitempty"`
	// Allow says which instances may call its instances by their internal names; empty takes the default.
	Allow []Callers `json:"allow,omitempty"`
	// DeclaredWith is set by 'ten deploy'. It counts only while Allow is empty.
	DeclaredWith *DeclaredWith `json:"declared_with,omitempty"`
	// HealthCommand is a shell line whose exit code 0 means healthy, or [HealthNone].
	HealthCommand string `json:"health_command,omitempty"`
	// Health is the HTTP path whose 200 means healthy; empty checks that it accepts connections.
	Health         string    `json:"health,omitempty"`
	HealthInterval Duration  `json:"health_interval"`
	Isolation      Isolation `json:"isolation"`
	// Metrics is the HTTP path at which its programs serve metrics for Prometheus; empty scrapes none.
	Metrics string `json:"metrics,omitempty"`
	// IsolationFallbacks are the levels to use on a node where Isolation does not work, in order of
	// preference. Without any it is an error.
	IsolationFallbacks []Isolation `json:"isolation_fallbacks,omitempty"`
	// Mounts are further paths of the node that its programs see. At the level process they see all.
	Mounts []Mount `json:"mounts,omitempty"`
	// Writable names the folders below the working directory that hold data. Each instance has its
	// own in its data directory, filled once from the working directory. With an image they may be absolute.
	Writable []string `json:"writable,omitempty"`
	// Network is the network that its programs are on; empty means host. With an image, SetDefaults makes it private.
	Network Network `json:"network,omitempty"`
	// IdleTimeout puts an instance to sleep after that long without an open request; 0 never.
	IdleTimeout    Duration `json:"idle_timeout"`
	StartupTimeout Duration `json:"startup_timeout"`
	// RequestTimeout bounds the time to the first byte of a response.
	RequestTimeout Duration `json:"request_timeout"`
	// StopSignal asks a program to end; empty means that of its image, or SIGTERM.
	StopSignal string `json:"stop_signal,omitempty"`
	// StopTimeout is the grace between StopSignal and SIGKILL.
	StopTimeout Duration      `json:"stop_timeout"`
	Restart     RestartPolicy `json:"restart"`
	// MaxRestarts is how many restarts are allowed within RestartWindow. After one more the
	// instance has failed. -1 allows none; 0 is unset.
	MaxRestarts   int      `json:"max_restarts"`
	RestartWindow Duration `json:"restart_window"`
	BackoffBase   Duration `json:"backoff_base"`
	BackoffMax    Duration `json:"backoff_max"`

	MemoryLimit Size `json:"memory_limit,omitempty"` // bytes; 0 unlimited
	CPUShares   int  `json:"cpu_shares,omitempty"`   // cgroup v2 weight, 1..10000; 0 unset
	CPULimit    int  `json:"cpu_limit,omitempty"`    // percent of one CPU; 0 unlimited
	PidsLimit   int  `json:"pids_limit,omitempty"`   // processes and threads; 0: see [DefaultPidsLimit]
	IOLimit     Size `json:"io_limit,omitempty"`     // bytes a second, for reading and for writing; 0 unlimited
	// StorageQuota bounds the data directory: writes beyond it fail. With StorageQuotaSoft
	// it is only measured and reported.
	StorageQuota     Size  `json:"storage_quota,omitempty"`
	StorageQuotaSoft bool  `json:"storage_quota_soft,omitempty"`
	StoragePersist   *bool `json:"storage_persist,omitempty"` // default true
	// StorageReplicas is how many other servers keep a picture of each instance's data.
	StorageReplicas int `json:"storage_replicas,omitempty"`
	// StorageReplicateEvery is the time between two pictures of an instance that is awake; 0 means 5m.
	StorageReplicateEvery Duration `json:"storage_replicate_every,omitempty"`

	Kernel string `json:"kernel,omitempty"` // microVM
	// Rootfs is what the program sees as /: an image for a microVM, else a directory of the node.
	// Without it the program sees the node's own system directories.
	Rootfs    string `json:"rootfs,omitempty"`
	Memory    Size   `json:"memory,omitempty"` // microVM
	VCPUs     int    `json:"vcpus,omitempty"`
	VsockPort int    `json:"vsock_port,omitempty"`

	// SpawnOnRequest lets a request for an unknown id create that instance.
	SpawnOnRequest bool `json:"spawn_on_request"`
	MaxInstances   int  `json:"max_instances"`

	// Placement says which nodes may run its instances, and which are best.
	Placement *PlacementRules `json:"placement,omitempty"`
	// OnDisconnect says what happens to its instances on a node that is cut off; empty means replace.
	OnDisconnect OnDisconnect `json:"on_disconnect,omitempty"`

	Source Source `json:"source"`
	// SourceNode is the id of the node whose file declared it, for SourceFile.
	SourceNode string `json:"source_node,omitempty"`
	// Revision is the state's index of the last change: it is unique, grows, and is the object's
	// ETag. The cluster sets Revision, CreatedAt and UpdatedAt, and ignores them on input.
	Revision  uint64    `json:"revision,omitempty"`
	CreatedAt time.Time `json:"created_at,omitzero"`
	UpdatedAt time.Time `json:"updated_at,omitzero"`
	// CreateKey is the Idempotency-Key of the request that created it. By the key a repeated
	// request finds what it has already done. The cluster sets it.
	CreateKey string `json:"create_key,omitempty"`
	// ProgramRevision is the Revision that first declared what its programs are started from. It
	// falls when the service goes back. The cluster sets it; read it with [Service.Program].
	ProgramRevision uint64 `json:"program_revision,omitempty"`
	// Rollout is how far the last change has reached the instances; null when it has reached all.
	// The leader writes it, and leaves Revision alone.
	Rollout *Rollout `json:"rollout,omitempty"`
}

// SetDefaults fills every unset field with its default, and splits Command if Args is null. A
// Command that can't be split stays as it is, for Validate to report.
func (s *Service) SetDefaults() {
	if s.Args == nil {
		if words, err := SplitWords(s.Command); err == nil && len(words) > 0 {
			s.Command, s.Args = words[0], words[1:]
		}
	}
	s.SecretEnv = slices.Compact(slices.Sorted(slices.Values(s.SecretEnv))) // a new list: the caller keeps its own
	s.setImageDefaults()
	setDefault(&s.Isolation, DefaultIsolation)
	setDefault(&s.HealthInterval, DefaultHealthInterval)
	setDefault(&s.StartupTimeout, DefaultStartupTimeout)
	setDefault(&s.RequestTimeout, DefaultRequestTimeout)
	setDefault(&s.StopTimeout, DefaultStopTimeout)
	setDefault(&s.Restart, RestartAlways)
	setDefault(&s.MaxRestarts, DefaultMaxRestarts)
	setDefault(&s.RestartWindow, DefaultRestartWindow)
	setDefault(&s.BackoffBase, DefaultBackoffBase)
	setDefault(&s.BackoffMax, DefaultBackoffMax)
	setDefault(&s.MaxInstances, DefaultMaxInstances)
	setDefault(&s.Source, SourceAPI)
	if s.Placement.IsZero() {
		s.Placement = nil
	}
	if s.OnDisconnect == DisconnectReplace {
		s.OnDisconnect = "" // older members of the cluster do not know "replace"
	}
	if s.StorageReplicateEvery == DefaultReplicateEvery {
		s.StorageReplicateEvery = 0 // older members of the cluster do not know the field
	}
	if len(s.IsolationFallbacks) == 0 {
		s.IsolationFallbacks = nil
	}
	if len(s.Mounts) == 0 {
		s.Mounts = nil
	}
	if len(s.Writable) == 0 {
		s.Writable = nil
	}
	if s.RolloutRules.Equal(nil) {
		s.RolloutRules = nil
	}
	if len(s.Jobs) == 0 {
		s.Jobs = nil
	}
	if len(s.Allow) == 0 {
		s.Allow = nil
	}
	if s.Network == NetworkHost && s.Image == "" {
		s.Network = ""
	}
	if s.StoragePersist == nil {
		s.StoragePersist = new(true)
	}
}

// copied returns a pointer to a copy of what p points to; nil for nil.
func copied[T any](p *T) *T {
	if p == nil {
		return nil
	}
	return new(*p)
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

// Validate checks a service after SetDefaults. It returns FieldErrors with an entry for each broken
// rule.
func (s *Service) Validate() error {
	var c fieldChecks
	c.name("name", s.Name)
	check(&c, !ReservedName(s.Name), "name", s.Name, "a name that ten does not use itself in its data directory")
	check(&c, s.Command != "" && s.Args != nil || s.Command == "" && s.Image != "", "command", s.Command, "a program and its arguments, quotes balanced")
	check(&c, !hasNUL(s.Command), "command", s.Command, "text without NUL bytes")
	check(&c, !slices.ContainsFunc(s.Args, hasNUL), "args", s.Args, "text without NUL bytes")
	for _, k := range slices.Sorted(maps.Keys(s.Env)) {
		check(&c, k != "" && !strings.ContainsAny(k, "=\x00"), "env", k, "names without = or NUL")
		check(&c, !hasNUL(s.Env[k]), "env."+k, "(hidden)", "text without NUL bytes")
	}
	for _, k := range s.SecretEnv {
		_, ok := s.Env[k]
		check(&c, ok, "secret_env", k, "names that are in env")
	}
	check(&c, !hasNUL(s.Workdir), "workdir", s.Workdir, "a path without NUL bytes")
	check(&c, !hasNUL(s.Socket), "socket", s.Socket, "a path without NUL bytes")
	check(&c, validHealth(s.Health), "health", s.Health, "an HTTP path that starts with /")
	check(&c, validHealth(s.Metrics), "metrics", s.Metrics, "an HTTP path that starts with /, such as /metrics")
	s.validateImage(&c)
	s.validateCalls(&c)
	s.validateIsolation(&c)
	s.validateWritable(&c)
	s.validatePort(&c)
	check(&c, slices.Contains(RestartPolicies(), s.Restart), "restart", s.Restart, oneOf[RestartPolicy](RestartPolicies()))
	check(&c, slices.Contains(Sources(), s.Source), "source", s.Source, oneOf[Source](Sources()))
	check(&c, slices.Contains(OnDisconnects(), s.Disconnect()), "on_disconnect", s.OnDisconnect, oneOf[OnDisconnect](OnDisconnects()))
	s.Placement.check(&c)
	s.validateDeploy(&c)
	validateJobs(&c, s.Jobs)
	s.validateTimes(&c)
	s.validateAmounts(&c)
	s.validateReplicas(&c)
	return c.err()
}

func (s *Service) validatePort(c *fieldChecks) {
	check(c, s.Port >= 0 && s.Port <= 65535, "port", s.Port, "1 to 65535, or 0 for a free port at each start")
	check(c, s.Port == 0 || s.Network != NetworkNone, "port", s.Port, `no port with network = "none": nothing could reach it`)
}

func (s *Service) validateTimes(c *fieldChecks) {
	const year = Duration(365 * 24 * time.Hour)
	for _, f := range []struct {
		name string
		got  Duration
		min  Duration
	}{
		{"health_interval", s.HealthInterval, Duration(100 * time.Millisecond)},
		{"idle_timeout", s.IdleTimeout, 0},
		{"startup_timeout", s.StartupTimeout, Duration(time.Millisecond)},
		{"request_timeout", s.RequestTimeout, Duration(time.Millisecond)},
		{"stop_timeout", s.StopTimeout, Duration(time.Millisecond)},
		{"restart_window", s.RestartWindow, Duration(time.Millisecond)},
		{"backoff_base", s.BackoffBase, Duration(time.Millisecond)},
		{"backoff_max", s.BackoffMax, s.BackoffBase},
	} {
		check(c, f.min <= f.got && f.got <= year, f.name, f.got, durationRange{f.min, year})
	}
}

func (s *Service) validateAmounts(c *fieldChecks) {
	check(c, s.MaxRestarts >= -1 && s.MaxRestarts <= 1000, "max_restarts", s.MaxRestarts, "-1 (none) to 1000")
	check(c, s.MemoryLimit >= 0, "memory_limit", s.MemoryLimit, "0 (unlimited) or more")
	check(c, s.CPUShares >= 0 && s.CPUShares <= 10000, "cpu_shares", s.CPUShares, "1 to 10000, or 0 for unset")
	check(c, s.CPULimit >= 0 && s.CPULimit <= maxCPULimit, "cpu_limit", s.CPULimit, "1 or more percent of one CPU, or 0 for unlimited")
	check(c, s.PidsLimit >= 0 && s.PidsLimit <= 4<<20, "pids_limit", s.PidsLimit, "1 to 4194304, or 0 for the default")
	check(c, s.IOLimit >= 0, "io_limit", s.IOLimit, "0 (unlimited) or more bytes a second")
	check(c, s.StorageQuota >= 0, "storage_quota", s.StorageQuota, "0 (unlimited) or more")
	check(c, s.Memory >= 0, "memory", s.Memory, "0 or more")
	check(c, s.VCPUs >= 0 && s.VCPUs <= 256, "vcpus", s.VCPUs, "0 to 256")
	check(c, s.VsockPort >= 0 && s.VsockPort <= 65535, "vsock_port", s.VsockPort, "0 to 65535")
	check(c, s.MaxInstances >= 1 && s.MaxInstances <= 1_000_000, "max_instances", s.MaxInstances, "1 to 1000000")
}

// Equal reports whether two services are the same specification: whether all fields that users
// write are equal.
func (s *Service) Equal(o *Service) bool {
	// First the fields that are compared by meaning. The rest needs copies.
	if !maps.Equal(s.Env, o.Env) || !slices.Equal(s.Args, o.Args) || !slices.Equal(s.Writable, o.Writable) || s.Persist() != o.Persist() {
		return false
	}
	if !slices.Equal(s.SecretEnv, o.SecretEnv) || !s.Placement.Equal(o.Placement) || s.Disconnect() != o.Disconnect() {
		return false
	}
	if !slices.Equal(s.Levels(), o.Levels()) || !slices.Equal(s.Mounts, o.Mounts) || s.NetworkOrHost() != o.NetworkOrHost() {
		return false
	}
	if s.Image != "" && s.Command == "" && (s.Args == nil) != (o.Args == nil) { // null keeps the image's command, [] drops it
		return false
	}
	if !s.RolloutRules.Equal(o.RolloutRules) || !maps.Equal(s.Jobs, o.Jobs) || !slices.Equal(s.Allow, o.Allow) {
		return false
	}
	if !s.DeclaredWith.equal(o.DeclaredWith) {
		return false
	}
	a, b := *s, *o
	a.DeclaredWith, b.DeclaredWith = nil, nil
	a.Built, b.Built, a.ProgramRevision, b.ProgramRevision = "", "", 0, 0
	a.RolloutRules, b.RolloutRules, a.Jobs, b.Jobs, a.Allow, b.Allow = nil, nil, nil, nil, nil, nil
	a.Revision, b.Revision = 0, 0
	a.CreatedAt, b.CreatedAt = time.Time{}, time.Time{}
	a.UpdatedAt, b.UpdatedAt = time.Time{}, time.Time{}
	a.CreateKey, b.CreateKey = "", ""
	a.Rollout, b.Rollout, a.Writable, b.Writable = nil, nil, nil, nil
	a.Env, b.Env, a.Args, b.Args, a.StoragePersist, b.StoragePersist = nil, nil, nil, nil, nil, nil
	a.SecretEnv, b.SecretEnv, a.Placement, b.Placement, a.OnDisconnect, b.OnDisconnect = nil, nil, nil, nil, "", ""
	a.IsolationFallbacks, b.IsolationFallbacks, a.Mounts, b.Mounts, a.Network, b.Network = nil, nil, nil, nil, "", ""
	return reflect.DeepEqual(a, b)
}

// Clone returns a deep copy.
func (s *Service) Clone() *Service {
	c := *s
	c.Args = slices.Clone(s.Args)
	c.Env = maps.Clone(s.Env)
	c.Writable, c.Allow = slices.Clone(s.Writable), slices.Clone(s.Allow)
	c.SecretEnv = slices.Clone(s.SecretEnv)
	c.DeclaredWith = s.DeclaredWith.clone()
	c.IsolationFallbacks, c.Mounts = slices.Clone(s.IsolationFallbacks), slices.Clone(s.Mounts)
	c.StoragePersist, c.Rollout = copied(s.StoragePersist), copied(s.Rollout)
	c.Placement, c.RolloutRules, c.Jobs = s.Placement.Clone(), s.RolloutRules.Clone(), maps.Clone(s.Jobs)
	return &c
}

// Redacted returns the service as answers show it: without the variables of SecretEnv. Without any it
// returns s itself.
func (s *Service) Redacted() *Service {
	if len(s.SecretEnv) == 0 {
		return s
	}
	c := *s
	c.Env = maps.Clone(s.Env)
	for _, k := range s.SecretEnv {
		delete(c.Env, k)
	}
	return &c
}

// KeepSecrets undoes [Service.Redacted]: a variable of SecretEnv that is missing in Env gets its
// value in old, if it has one.
func (s *Service) KeepSecrets(old *Service) {
	for _, k := range s.SecretEnv {
		value, ok := old.Env[k]
		if _, given := s.Env[k]; given || !ok {
			continue
		}
		if s.Env == nil {
			s.Env = make(map[string]string)
		}
		s.Env[k] = value
	}
}

// Disconnect returns OnDisconnect or its default.
func (s *Service) Disconnect() OnDisconnect { return cmp.Or(s.OnDisconnect, DisconnectReplace) }

// Persist returns StoragePersist or its default: whether an instance's data stay when it is stopped.
func (s *Service) Persist() bool { return s.StoragePersist == nil || *s.StoragePersist }

// Expand replaces the placeholders {name} {id} {data_dir} {port} {socket} in text.
// It leaves all other braces. {brace} becomes "{", so "{brace}id}" is the text "{id}".
func Expand(text string, ref Ref, dataDir string, port int, socket string) string {
	if !strings.Contains(text, "{") {
		return text
	}
	return strings.NewReplacer(
		"{name}", ref.Service, "{id}", ref.ID, "{data_dir}", dataDir,
		"{port}", strconv.Itoa(port), "{socket}", socket, "{brace}", "{",
	).Replace(text)
}

// Literal writes a text so that Expand gives it back.
func Literal(text string) string {
	if !strings.Contains(text, "{") {
		return text
	}
	var pairs []string
	for _, name := range []string{"name", "id", "data_dir", "port", "socket", "brace"} {
		pairs = append(pairs, "{"+name+"}", "{brace}"+name+"}")
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func hasNUL(s string) bool { return strings.ContainsRune(s, 0) }

func validHealth(p string) bool {
	if p == "" {
		return true
	}
	_, err := url.ParseRequestURI(p)
	return err == nil && p[0] == '/' && !strings.ContainsFunc(p, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// durationRange prints as "a duration from MIN to MAX".
type durationRange struct{ min, max Duration }

func (r durationRange) String() string {
	return "a duration from " + r.min.String() + " to " + r.max.String()
}

// oneOf prints as `one of "a", "b"`.
type oneOf[T ~string] []T

func (all oneOf[T]) String() string {
	parts := make([]string, len(all))
	for i, v := range all {
		parts[i] = fmt.Sprintf("%q", string(v))
	}
	return "one of " + strings.Join(parts, ", ")
}
