package api

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Settings are an instance's own variables and limits. They are laid over those of its service, in
// whichever revision the instance runs. A change restarts that instance alone.
type Settings struct {
	Env map[string]string `json:"env,omitempty"`
	// SecretEnv names the variables whose values only the program sees. A put gives their values in
	// Env. A name without a value there keeps its stored one.
	SecretEnv []string `json:"secret_env,omitempty"`

	// The limits are those of [Service]. With 0 the limit of the service holds.
	MemoryLimit  Size `json:"memory_limit,omitempty"`
	CPUShares    int  `json:"cpu_shares,omitempty"`
	CPULimit     int  `json:"cpu_limit,omitempty"`
	PidsLimit    int  `json:"pids_limit,omitempty"`
	IOLimit      Size `json:"io_limit,omitempty"`
	StorageQuota Size `json:"storage_quota,omitempty"`

	// Sealed holds the values of SecretEnv, each as the id of a secret of the cluster, a colon and
	// the ciphertext. No answer has it. The cluster sets Sealed, InFile and Revision, and ignores
	// them on input.
	Sealed map[string]string `json:"sealed,omitempty"`
	// InFile lists the [Settings.Keys] that tenement.toml declares. Only the file changes those.
	InFile []string `json:"in_file,omitempty"`
	// Revision is the state's index of the last change of the settings.
	Revision uint64 `json:"revision,omitempty"`
}

// SettingsChange is the body of PATCH /api/instances/{service:id}/settings. Whatever it does not
// name stays as it is.
type SettingsChange struct {
	// Env sets variables. A variable that is secret, in the instance or its service, stays secret.
	Env map[string]string `json:"env,omitempty"`
	// SecretEnv names the variables that become secret.
	SecretEnv []string `json:"secret_env,omitempty"`
	// Unset removes variables of the instance, before Env is set. The service's values hold again.
	Unset []string `json:"unset,omitempty"`

	// A limit of 0 removes the instance's own limit.
	MemoryLimit  *Size `json:"memory_limit,omitempty"`
	CPUShares    *int  `json:"cpu_shares,omitempty"`
	CPULimit     *int  `json:"cpu_limit,omitempty"`
	PidsLimit    *int  `json:"pids_limit,omitempty"`
	IOLimit      *Size `json:"io_limit,omitempty"`
	StorageQuota *Size `json:"storage_quota,omitempty"`
}

// MaxSettingsSize bounds the names and values of one instance's variables. Every server keeps those
// of all instances in memory.
const MaxSettingsSize = 64 * KiB

// Apply returns a changed copy of the settings, which may be nil.
func (c *SettingsChange) Apply(to *Settings) *Settings {
	keys := make([]string, len(c.Unset))
	for i, name := range c.Unset {
		keys[i] = envKey + name
	}
	s := to.Without(keys)
	s.Env, s.SecretEnv = merged(s.Env, c.Env), union(s.SecretEnv, c.SecretEnv)
	s.MemoryLimit, s.CPUShares = *cmp.Or(c.MemoryLimit, &s.MemoryLimit), *cmp.Or(c.CPUShares, &s.CPUShares)
	s.CPULimit, s.PidsLimit = *cmp.Or(c.CPULimit, &s.CPULimit), *cmp.Or(c.PidsLimit, &s.PidsLimit)
	s.IOLimit, s.StorageQuota = *cmp.Or(c.IOLimit, &s.IOLimit), *cmp.Or(c.StorageQuota, &s.StorageQuota)
	return s
}

// merged returns a new map of the entries of both, where those of b win; nil if there are none.
func merged(a, b map[string]string) map[string]string {
	if len(a)+len(b) == 0 {
		return nil
	}
	out := make(map[string]string, len(a)+len(b))
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// union returns a new sorted list of the names in either, each once.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

const envKey = "env."

// limitKeys names the elements of [Settings.Limits].
var limitKeys = [...]string{"memory_limit", "cpu_shares", "cpu_limit", "pids_limit", "io_limit", "storage_quota"}

// Limits returns the limits as one comparable value, which is zero for nil.
func (s *Settings) Limits() (l [6]int64) {
	if s == nil {
		return l
	}
	return [...]int64{int64(s.MemoryLimit), int64(s.CPUShares), int64(s.CPULimit), int64(s.PidsLimit), int64(s.IOLimit), int64(s.StorageQuota)}
}

func (s *Settings) setLimits(l [6]int64) {
	s.MemoryLimit, s.CPUShares, s.CPULimit, s.PidsLimit, s.IOLimit, s.StorageQuota = Size(l[0]), int(l[1]), int(l[2]), int(l[3]), Size(l[4]), Size(l[5])
}

// Keys lists what the settings set: "env.NAME" for each variable, then the JSON names of the limits.
func (s *Settings) Keys() []string {
	if s == nil {
		return nil
	}
	var keys []string
	for _, name := range union(s.SecretEnv, slices.Collect(maps.Keys(s.Env))) {
		keys = append(keys, envKey+name)
	}
	for i, limit := range s.Limits() {
		if limit != 0 {
			keys = append(keys, limitKeys[i])
		}
	}
	return keys
}

// Without returns a copy without some of the [Settings.Keys]. It never returns nil.
func (s *Settings) Without(keys []string) *Settings {
	c := cmp.Or(s.Clone(), &Settings{})
	limits, gone := c.Limits(), map[string]bool{}
	for _, key := range keys {
		if name, ok := strings.CutPrefix(key, envKey); ok {
			delete(c.Env, name)
			delete(c.Sealed, name)
			gone[name] = true
		} else if i := slices.Index(limitKeys[:], key); i >= 0 {
			limits[i] = 0
		}
	}
	c.SecretEnv = slices.DeleteFunc(c.SecretEnv, func(name string) bool { return gone[name] })
	c.setLimits(limits)
	return c
}

// With returns a copy with the variables and limits of o laid over it. Either may be nil.
func (s *Settings) With(o *Settings) *Settings {
	c, o := s.Without(o.Keys()), cmp.Or(o, &Settings{})
	c.Env, c.Sealed, c.SecretEnv = merged(c.Env, o.Env), merged(c.Sealed, o.Sealed), union(c.SecretEnv, o.SecretEnv)
	limits := c.Limits()
	for i, limit := range o.Limits() {
		limits[i] = cmp.Or(limit, limits[i])
	}
	c.setLimits(limits)
	return c
}

// Over returns the service with the settings laid over it; for nil settings the service itself.
// Variables that are still sealed are missing in the result.
func (s *Settings) Over(service *Service) *Service {
	if s == nil {
		return service
	}
	c := *service
	if len(s.Env)+len(s.SecretEnv) > 0 {
		c.Env, c.SecretEnv = merged(c.Env, s.Env), union(c.SecretEnv, s.SecretEnv)
	}
	for _, name := range s.SecretEnv {
		if _, open := s.Env[name]; !open {
			delete(c.Env, name) // the service's value must not stand in for the instance's own
		}
	}
	c.MemoryLimit, c.CPUShares = cmp.Or(s.MemoryLimit, c.MemoryLimit), cmp.Or(s.CPUShares, c.CPUShares)
	c.CPULimit, c.PidsLimit = cmp.Or(s.CPULimit, c.CPULimit), cmp.Or(s.PidsLimit, c.PidsLimit)
	c.IOLimit, c.StorageQuota = cmp.Or(s.IOLimit, c.IOLimit), cmp.Or(s.StorageQuota, c.StorageQuota)
	return &c
}

// Validate checks the settings; see [Service.Validate]. Its errors hold no value of a variable.
func (s *Settings) Validate() error {
	var c fieldChecks
	s.check(&c)
	return c.err()
}

func (s *Settings) check(c *fieldChecks) {
	if s == nil {
		return
	}
	var size Size
	for _, name := range union(s.SecretEnv, slices.Collect(maps.Keys(s.Env))) {
		shown, _, assigns := strings.Cut(name, "=") // a value may follow
		if assigns {
			shown += "=…"
		}
		check(c, name != "" && !assigns && !hasNUL(name), "env", shown, "names without = or NUL")
		check(c, !hasNUL(s.Env[name]), envKey+shown, "(hidden)", "text without NUL bytes")
		size += Size(len(name) + len(s.Env[name]))
	}
	check(c, size <= MaxSettingsSize, "env", size, "names and values of at most "+MaxSettingsSize.String()+" together")
	const unset = ", or 0 for that of the service"
	check(c, s.MemoryLimit >= 0, "memory_limit", s.MemoryLimit, "a size"+unset)
	check(c, s.CPUShares >= 0 && s.CPUShares <= 10000, "cpu_shares", s.CPUShares, "1 to 10000"+unset)
	check(c, s.CPULimit >= 0 && s.CPULimit <= maxCPULimit, "cpu_limit", s.CPULimit, "1 or more percent of one CPU"+unset)
	check(c, s.PidsLimit >= 0 && s.PidsLimit <= 4<<20, "pids_limit", s.PidsLimit, "1 to 4194304"+unset)
	check(c, s.IOLimit >= 0, "io_limit", s.IOLimit, "bytes a second"+unset)
	check(c, s.StorageQuota >= 0, "storage_quota", s.StorageQuota, "a size"+unset)
}

// Empty reports whether the settings set nothing.
func (s *Settings) Empty() bool {
	return s == nil || len(s.Env)+len(s.SecretEnv) == 0 && s.Limits() == [6]int64{}
}

// Equal reports whether two settings are the same but for Revision. Nil equals empty settings.
func (s *Settings) Equal(o *Settings) bool {
	if s.Empty() || o.Empty() {
		return s.Empty() == o.Empty()
	}
	return s.Limits() == o.Limits() && maps.Equal(s.Env, o.Env) && slices.Equal(s.SecretEnv, o.SecretEnv) &&
		maps.Equal(s.Sealed, o.Sealed) && slices.Equal(s.InFile, o.InFile)
}

// Clone returns a deep copy; nil for nil.
func (s *Settings) Clone() *Settings {
	if s == nil {
		return nil
	}
	c := *s
	c.Env, c.Sealed = maps.Clone(s.Env), maps.Clone(s.Sealed)
	c.SecretEnv, c.InFile = slices.Clone(s.SecretEnv), slices.Clone(s.InFile)
	return &c
}

// Redacted returns the settings as answers show them: without the values of SecretEnv, plain or
// sealed. Without any it returns s itself.
func (s *Settings) Redacted() *Settings {
	if s == nil || len(s.SecretEnv) == 0 {
		return s
	}
	c := *s
	c.Env, c.Sealed = maps.Clone(s.Env), nil
	for _, name := range s.SecretEnv {
		delete(c.Env, name)
	}
	return &c
}

// Redacted returns the instance as answers show it, see [Settings.Redacted].
func (i *Instance) Redacted() *Instance {
	shown := i.Settings.Redacted()
	if shown == i.Settings {
		return i
	}
	c := *i
	c.Settings = shown
	return &c
}

// SettingsRevision returns the revision of the instance's settings; 0 without any, and for nil.
func (i *Instance) SettingsRevision() uint64 {
	if i == nil || i.Settings == nil {
		return 0
	}
	return i.Settings.Revision
}

// SettingsObserved reports whether the last report is about the present settings.
func (i *Instance) SettingsObserved() bool {
	return i.Observed != nil && i.Observed.SettingsRevision == i.SettingsRevision()
}
