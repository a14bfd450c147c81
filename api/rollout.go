package api

import (
	"cmp"
	"fmt"
	"time"
)

// RolloutState says whether a rollout proceeds.
type RolloutState string

// The states of a rollout. A completed rollout has no state: it is gone.
const (
	RolloutRolling RolloutState = "rolling"
	RolloutPaused  RolloutState = "paused" // no further instance moves; a failure still counts
	RolloutHalted  RolloutState = "halted" // the new revision has failed; see Reason
)

// RolloutPhase is the step that a rollout has reached.
type RolloutPhase string

// The phases. A rollout passes the first seven in this order, and skips those with nothing to do.
const (
	PhaseBuild    RolloutPhase = "build"    // one server runs the service's build, or pulls its image
	PhaseFetch    RolloutPhase = "fetch"    // the servers fetch the bundle
	PhaseOne      RolloutPhase = "one"      // one instance tries the revision
	PhaseTenth    RolloutPhase = "tenth"    // a tenth of the awake instances follow
	PhaseRest     RolloutPhase = "rest"     // the other awake instances follow
	PhaseSleepers RolloutPhase = "sleepers" // each sleeping instance starts once
	PhaseFailing  RolloutPhase = "failing"  // those that failed before try it; their failure stops nothing
	PhaseAll      RolloutPhase = "all"      // all got it at once: none worked before, or a user promoted it
	PhaseBack     RolloutPhase = "back"     // all return from a revision that failed or was aborted
)

// Rollout is the progress of a change to the program of a service. The change reaches one instance
// first, then a tenth, then the rest, and then it is promoted. The first failure turns it round.
type Rollout struct {
	State RolloutState `json:"state"`
	Phase RolloutPhase `json:"phase,omitempty"`
	// Revision is being rolled out. Promoted is what all other instances run. The two are the same
	// if there is no other revision to run: the service is new, or the phase is all or back.
	Revision uint64 `json:"revision"`
	Promoted uint64 `json:"promoted"`
	// Restores is the earlier revision whose program this rollout brings back. It needs no trial.
	Restores uint64 `json:"restores,omitempty"`
	// Lazy leaves sleeping instances asleep: they get the revision at their next wake.
	Lazy bool `json:"lazy,omitempty"`
	// Forced says that a user has promoted the revision. It gets no trial.
	Forced bool `json:"forced,omitempty"`
	// Updated of the Total instances that take part work with Revision.
	Updated int `json:"updated"`
	Total   int `json:"total"`
	// Reason says what has failed and why.
	Reason string `json:"reason,omitempty"`
	// Pulls says that PhaseBuild pulls an image.
	Pulls bool `json:"pulls,omitempty"`
	// Step counts the decisions about this rollout.
	Step  int       `json:"step,omitempty"`
	Since time.Time `json:"since,omitzero"` // when State or Phase changed, or instances moved
	// TrialSince is since when all instances of this phase have been healthy.
	TrialSince time.Time `json:"trial_since,omitzero"`
}

// String says how far the rollout is, and why it has halted if it has.
func (r *Rollout) String() string {
	switch {
	case r.State == RolloutHalted:
		return fmt.Sprintf("halted with %s: %s", r.progress(), r.Reason)
	case r.State == RolloutPaused:
		return "paused with " + r.progress()
	case r.Phase == PhaseBuild && r.Pulls:
		return fmt.Sprintf("pulling the image of revision %d", r.Program())
	case r.Phase == PhaseBuild:
		return fmt.Sprintf("building revision %d", r.Program())
	case r.Phase == PhaseFetch:
		return fmt.Sprintf("the servers fetch revision %d", r.Program())
	case r.Phase == PhaseBack:
		return fmt.Sprintf("going back to revision %d: %s", r.Program(), r.Reason)
	case r.Phase == PhaseSleepers:
		return r.progress() + ", starting each sleeper once"
	case r.Phase == PhaseFailing:
		return r.progress() + ", starting those that failed before"
	case !r.TrialSince.IsZero():
		return r.progress() + ", on trial"
	}
	return r.progress()
}

// Program returns the number by which the history knows the revision that is being rolled out.
func (r *Rollout) Program() uint64 { return cmp.Or(r.Restores, r.Revision) }

func (r *Rollout) progress() string {
	if r.Total == 0 {
		return fmt.Sprintf("revision %d", r.Program())
	}
	return fmt.Sprintf("revision %d in %d of %d instances", r.Program(), r.Updated, r.Total)
}

// Halted says why the service's rollout has halted and what to do; "" if it has not.
func (s *Service) Halted() string {
	r := s.Rollout
	if r == nil || r.State != RolloutHalted {
		return ""
	}
	again, rest := "Correct the service and apply it again", fmt.Sprintf("All others keep revision %d", r.Promoted)
	switch {
	case s.HasBundle():
		again, rest = "Correct it and deploy again", "All others keep their revision"
	case s.Source == SourceFile:
		again = "Correct it in tenement.toml and run 'ten reload'"
	}
	switch {
	case r.Promoted == r.Revision:
		rest = "No instance of it works"
	case r.Updated > 0 || s.HasBundle():
		again += fmt.Sprintf("; 'ten rollout %s resume' tries once more, 'ten rollout %[1]s abort' takes all instances back", s.Name)
	default:
		again += "; the former settings undo the change"
	}
	if r.Phase != PhaseBuild && r.Phase != PhaseFetch {
		rest = "'ten logs " + s.Name + "' has what it said. " + rest
	}
	return fmt.Sprintf("the rollout of service %s has halted with %s: %s. %s. %s", s.Name, r.progress(), r.Reason, rest, again)
}

// Problem returns the entry for a halted rollout in a list of problems; nil if it has not halted.
func (s *Service) Problem() *Health {
	if s.Halted() == "" {
		return nil
	}
	r := s.Rollout
	return &Health{About: "service " + s.Name, State: State(r.State), Reason: r.progress() + ": " + r.Reason, Since: r.Since}
}

// WithProgramOf returns the service with the fields from which another revision of it starts
// programs, and with the health path and the migration of those programs. All other fields apply to
// every running program at once. Jobs name files, so they stay with their bundle.
func (s *Service) WithProgramOf(o *Service) *Service {
	c := *s
	c.Command, c.Args, c.Workdir, c.Env, c.SecretEnv, c.Socket = o.Command, o.Args, o.Workdir, o.Env, o.SecretEnv, o.Socket
	c.Isolation, c.IsolationFallbacks, c.Mounts, c.Network = o.Isolation, o.IsolationFallbacks, o.Mounts, o.Network
	c.MemoryLimit, c.CPUShares, c.CPULimit, c.PidsLimit, c.IOLimit = o.MemoryLimit, o.CPUShares, o.CPULimit, o.PidsLimit, o.IOLimit
	c.Kernel, c.Rootfs, c.Memory, c.VCPUs, c.VsockPort = o.Kernel, o.Rootfs, o.Memory, o.VCPUs, o.VsockPort
	c.Port, c.Writable, c.Health = o.Port, o.Writable, o.Health
	c.Bundle, c.Build, c.Built, c.Migrate, c.ProgramRevision = o.Bundle, o.Build, o.Built, o.Migrate, o.ProgramRevision
	c.Image, c.User, c.WritableRoot, c.HealthCommand, c.StopSignal = o.Image, o.User, o.WritableRoot, o.HealthCommand, o.StopSignal
	if s.Bundle != o.Bundle || s.Image != o.Image {
		c.Jobs = o.Jobs
	}
	return &c
}

// SameProgram reports whether both revisions start the same program: then a change from one to the
// other restarts nothing.
func (s *Service) SameProgram(o *Service) bool {
	c := s.WithProgramOf(o)
	c.SecretEnv, c.Health, c.Migrate, c.HealthCommand, c.StopSignal = s.SecretEnv, s.Health, s.Migrate, s.HealthCommand, s.StopSignal
	return c.Equal(s)
}
