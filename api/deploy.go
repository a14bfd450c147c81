package api

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// BundleNone removes the bundle of a service that names it as Bundle.
const BundleNone = "none"

// Program returns the revision of what the service's programs are started from. The history
// lists revisions by this number.
func (s *Service) Program() uint64 { return cmp.Or(s.ProgramRevision, s.Revision) }

// RunBundle returns the digest of the files that its programs run from; "" if the service has no
// bundle or is [Service.Unbuilt].
func (s *Service) RunBundle() string {
	if s.Build != "" || s.Image != "" {
		return s.Built
	}
	return s.Bundle
}

// Unbuilt reports whether its bundle has to be built, or its image pulled, before a program can start.
func (s *Service) Unbuilt() bool {
	return (s.Bundle != "" && s.Build != "" || s.Image != "") && s.Built == ""
}

func (s *Service) validateDeploy(c *fieldChecks) {
	checkBundleOrNone(c, s.Bundle)
	check(c, !hasNUL(s.Build), "build", s.Build, "text without NUL bytes")
	check(c, !hasNUL(s.Migrate), "migrate", s.Migrate, "text without NUL bytes")
	s.RolloutRules.check(c)
}

func checkBundleOrNone(c *fieldChecks, digest string) {
	check(c, digest == "" || digest == BundleNone || ValidDigest(digest), "bundle", digest, WantDigest+`, or "none"`)
}

// Defaults of [RolloutRules].
const (
	DefaultTrial          = Duration(10 * time.Second)
	DefaultRolloutTimeout = Duration(5 * time.Minute)
	DefaultGuard          = 5
	DefaultGuardRequests  = 50
)

// RolloutRules say how a new revision reaches the instances of a service. They are stored as they
// are written; see [RolloutRules.WithDefaults].
type RolloutRules struct {
	// Trial is how long the instances of each phase must stay healthy; null means 10 s.
	Trial *Duration `json:"trial,omitempty"`
	// Timeout bounds the fetch of the bundle, and the snapshot and migration of an instance; 0
	// means 5 minutes.
	Timeout Duration `json:"timeout,omitempty"`
	// Lazy leaves sleeping instances asleep: they get the revision at their next wake.
	Lazy bool `json:"lazy,omitempty"`
	// Guard turns the rollout round when the new revision's share of 5xx answers is that many
	// percentage points above the old revision's; null means 5, and 0 turns the guard off.
	Guard *int `json:"guard,omitempty"`
	// GuardRequests is how many requests the new revision answers before the guard judges; 0 means 50.
	GuardRequests int `json:"guard_requests,omitempty"`
}

// WithDefaults returns a copy in which every field is set. The receiver may be nil.
func (r *RolloutRules) WithDefaults() *RolloutRules {
	c := cmp.Or(r.Clone(), &RolloutRules{})
	setDefault(&c.Trial, new(DefaultTrial))
	setDefault(&c.Timeout, DefaultRolloutTimeout)
	setDefault(&c.Guard, new(DefaultGuard))
	setDefault(&c.GuardRequests, DefaultGuardRequests)
	return c
}

// Equal reports whether both set the same fields to the same values. Nil sets none.
func (r *RolloutRules) Equal(o *RolloutRules) bool {
	return r == o || reflect.DeepEqual(cmp.Or(r, &RolloutRules{}), cmp.Or(o, &RolloutRules{}))
}

// Clone returns a deep copy; nil for nil.
func (r *RolloutRules) Clone() *RolloutRules {
	c := copied(r)
	if c != nil {
		c.Trial, c.Guard = copied(r.Trial), copied(r.Guard)
	}
	return c
}

func (r *RolloutRules) check(c *fieldChecks) {
	if r == nil {
		return
	}
	const second, day = Duration(time.Second), Duration(24 * time.Hour)
	r = r.WithDefaults()
	check(c, 0 <= *r.Trial && *r.Trial <= day, "rollout_rules.trial", *r.Trial, durationRange{0, day})
	check(c, second <= r.Timeout && r.Timeout <= day, "rollout_rules.timeout", r.Timeout, durationRange{second, day})
	check(c, 0 <= *r.Guard && *r.Guard <= 100, "rollout_rules.guard", *r.Guard, "1 to 100 percentage points, or 0 for no guard")
	check(c, r.GuardRequests > 0, "rollout_rules.guard_requests", r.GuardRequests, "1 or more")
}

// Answers counts the requests that the programs of one revision got.
type Answers struct {
	Total  uint64 `json:"total"`
	Failed uint64 `json:"failed"` // answered with a 5xx status
}

// ServiceChange is the body of POST /api/services/{name}/deploy. It changes the named parts of a
// service in one step, also of a service that a server's tenement.toml declares.
type ServiceChange struct {
	// Service declares the whole service first, and creates it if it is missing. It is refused for
	// a service of a server's tenement.toml.
	Service *Service `json:"service,omitempty"`
	// Bundle is the digest of a pushed bundle, or [BundleNone]; empty keeps the service's.
	Bundle string `json:"bundle,omitempty"`
	// Image replaces the service's image, and is pulled anew even if it is the same name; empty keeps it.
	// It outlasts later declarations by a server's tenement.toml, until that file changes the image itself.
	Image string `json:"image,omitempty"`
	// Env sets variables, and Unset removes them. Both outlast later declarations by a tenement.toml,
	// until that file changes the variable itself.
	Env   map[string]string `json:"env,omitempty"`
	Unset []string          `json:"unset,omitempty"`
	// SecretEnv names the variables of Env that become secret. A secret variable stays secret.
	SecretEnv []string `json:"secret_env,omitempty"`
	// Lazy applies [RolloutRules.Lazy] to this rollout.
	Lazy bool `json:"lazy,omitempty"`
}

// Validate checks all of a change but its Service; see [Service.Validate].
func (d *ServiceChange) Validate() error {
	var c fieldChecks
	checkBundleOrNone(&c, d.Bundle)
	if d.Image != "" {
		checkImageName(&c, d.Image)
		check(&c, d.Bundle == "" || d.Bundle == BundleNone, "bundle", d.Bundle, "no bundle with an image")
	}
	for _, k := range slices.Sorted(maps.Keys(d.Env)) {
		check(&c, k != "" && !strings.ContainsAny(k, "=\x00"), "env", k, "names without = or NUL")
		check(&c, !hasNUL(d.Env[k]), "env."+k, "(hidden)", "text without NUL bytes")
	}
	for _, k := range d.Unset {
		_, set := d.Env[k]
		check(&c, !set, "unset", k, "names that are not in env")
	}
	for _, k := range d.SecretEnv {
		_, set := d.Env[k]
		check(&c, set, "secret_env", k, "names that are in env")
	}
	return c.err()
}

// InstanceDeploy is the body of POST /api/instances/{service:id}/deploy: a [DeployRequest] by which
// this instance alone runs another bundle than its service.
type InstanceDeploy struct {
	Bundle  string   `json:"bundle"`
	Weight  *int     `json:"weight,omitempty"`
	Timeout Duration `json:"timeout,omitempty"` // for the start; the build has its own
}

// RolloutAction is what a user does to a rollout.
type RolloutAction string

// The actions.
const (
	ActionPause   RolloutAction = "pause"   // move no further instance
	ActionResume  RolloutAction = "resume"  // go on after a pause, or try again after a halt
	ActionPromote RolloutAction = "promote" // give the revision to all instances now
	ActionAbort   RolloutAction = "abort"   // take all instances back to the promoted revision
)

// RolloutActions lists every action.
func RolloutActions() []RolloutAction {
	return []RolloutAction{ActionPause, ActionResume, ActionPromote, ActionAbort}
}

// RolloutRequest is the body of POST /api/services/{name}/rollout.
type RolloutRequest struct {
	Action RolloutAction `json:"action"`
}

// Validate checks the request; see [Service.Validate].
func (r *RolloutRequest) Validate() error {
	var c fieldChecks
	check(&c, slices.Contains(RolloutActions(), r.Action), "action", r.Action, oneOf[RolloutAction](RolloutActions()))
	return c.err()
}

// RollbackRequest is the body of POST /api/services/{name}/rollback.
type RollbackRequest struct {
	// Revision is one of [History.Revisions]; 0 takes the last one that worked before the newest.
	Revision uint64 `json:"revision,omitempty"`
}
