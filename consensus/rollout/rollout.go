// Package rollout decides how a changed service reaches its instances. It is pure: a view of the
// state, a time and the answers of the servers go in, the next step of a rollout comes out. All
// decisions are in the state, so that the next leader continues where this one ended.
package rollout

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// View is what planning needs of the state. A *[state.View] is one.
type View interface {
	Instances(service string) iter.Seq[*api.Instance]
	Instance(ref api.Ref) (*api.Instance, bool)
	Fleet(ref api.Ref) (*api.Fleet, bool)
	Node(id string) (*api.Node, bool)
	Nodes() iter.Seq[*api.Node]
	ServiceOf(i *api.Instance) (*api.Service, bool)
	Exempt(i *api.Instance) bool
	Single(i *api.Instance) bool
	Batch(service string) []string
}

var _ View = (*state.View)(nil)

// Facts are what the leader knows of a rollout beside the state. A new leader begins without any.
type Facts struct {
	// StepSeen and TrialSeen are when this leader first saw the rollout's Since and TrialSince. Times
	// count from them: the state's may be of another clock, or from before an outage. Zero takes the state's.
	StepSeen, TrialSeen time.Time
	// Servers holds, by id, the last reply of each server that was asked.
	Servers map[string]Server
}

// Server is what one server has said about a rollout.
type Server struct {
	// Fetched says that it has the bundle. Failure says why its last attempt has failed, and
	// FailingSince when the first one did.
	Fetched      bool
	Failure      string
	FailingSince time.Time
	// Answers counts the requests to its instances, by [api.Service.Program].
	Answers map[uint64]api.Answers
}

const (
	// buildPatience ends the wait for a build. Each build ends sooner by itself, but one whose
	// servers keep dying is repeated.
	buildPatience = time.Hour
	// fetchPatience is how long a server may fail to fetch. It outlasts the time in which the leader
	// finds a server dead, because a dead server is no failure of the revision.
	fetchPatience = 15 * time.Second
	// sparePatience is how long a spare may wait for a server. Then its fleet rolls without it.
	sparePatience = 2 * time.Second
	// drainTime is how long spares stay after they have left the traffic. A server that has not heard
	// of that yet still sends them requests, and can't repeat one whose body is gone.
	drainTime = 500 * time.Millisecond
	// Between minSleepers and maxSleepers sleepers are woken at once: all of them may not fit in memory.
	minSleepers, maxSleepers = 4, 50
)

// Plan returns the step that is due in the rollout of s; nil if none is.
func Plan(v View, s *api.Service, now time.Time, f Facts) *state.Roll {
	r := survey(v, s, now, f)
	switch preparing := r.Phase == api.PhaseBuild || r.Phase == api.PhaseFetch; {
	case preparing && r.State != api.RolloutRolling:
		return nil
	case r.Phase == api.PhaseBuild && r.age >= buildPatience && r.Pulls:
		return r.undo(fmt.Sprintf("the pull has not ended within %s", api.Duration(buildPatience)))
	case r.Phase == api.PhaseBuild && r.age >= buildPatience:
		return r.undo(fmt.Sprintf("the build has not ended within %s", api.Duration(buildPatience)))
	case r.Phase == api.PhaseBuild:
		return nil
	case r.Phase == api.PhaseFetch:
		return r.fetch()
	case r.Promoted == r.Revision:
		return r.awaitAll()
	}
	if step := r.protect(); step != nil || r.State != api.RolloutRolling {
		return step
	}
	return r.proceed()
}

// protect returns the step that takes instances off a revision which harms them.
func (r *roll) protect() *state.Roll {
	for _, i := range r.by[failing] {
		if !r.settled(i) {
			return r.fail(i, failureOf(i))
		}
	}
	if strays := r.strays(); len(strays) > 0 {
		step := r.same()
		step.Back = ids(strays)
		return step
	}
	why := r.guard()
	switch {
	case why == "":
		return nil
	case r.moved() > 1 && slices.ContainsFunc(r.by[working], r.migrated):
		return r.fail(nil, why)
	default:
		return r.undo(why)
	}
}

// settled reports whether a halt has left an instance on the revision that has migrated its data. A
// halt may last for days, and old code is no cure for a failure then.
func (r *roll) settled(i *api.Instance) bool { return r.State == api.RolloutHalted && r.migrated(i) }

// proceed returns the next step forward.
func (r *roll) proceed() *state.Roll {
	onTrial, step := !r.TrialSince.IsZero(), r.same()
	step.Shift = r.readySpares()
	switch slow := r.by[trying]; {
	case len(step.Shift) > 0:
		return step
	case len(slow) > 0 && r.late():
		return r.fail(slow[0], fmt.Sprintf("%s has not become and stayed healthy within %s: it is %s", slow[0].Ref(), api.Duration(r.limit()), slow[0].State()))
	case len(slow) > 0:
		return r.interruptTrial()
	case len(r.by[working]) == 0:
		return r.begin()
	}
	if due := r.due(r.Phase); len(due) > 0 && !onTrial {
		return r.move(r.Phase, due)
	}
	if r.Phase != api.PhaseSleepers && r.Phase != api.PhaseFailing && r.untried() {
		return r.beginTrial()
	}
	phases := []api.RolloutPhase{api.PhaseTenth, api.PhaseRest, api.PhaseSleepers, api.PhaseFailing}
	for _, phase := range phases[slices.Index(phases, r.Phase)+1:] {
		if due := r.due(phase); len(due) > 0 {
			return r.move(phase, due)
		}
	}
	return r.done()
}

// untried reports whether the instances of this step have yet to stay healthy for the trial.
func (r *roll) untried() bool {
	trial := r.rules.Trial.Std()
	return trial > 0 && r.Restores == 0 && (r.TrialSince.IsZero() || r.now.Sub(cmp.Or(r.facts.TrialSeen, r.TrialSince)) < trial)
}

// beginTrial returns the step that begins the trial; nil if it has begun.
func (r *roll) beginTrial() *state.Roll {
	if !r.TrialSince.IsZero() {
		return nil
	}
	step := r.same()
	step.TrialSince = r.now
	return step
}

// interruptTrial returns the step that has the trial begin anew when all are healthy again; nil if it
// has not begun.
func (r *roll) interruptTrial() *state.Roll {
	if r.TrialSince.IsZero() {
		return nil
	}
	step := r.same()
	step.TrialSince = time.Time{}
	return step
}

// begin returns the step when no instance runs the revision: at first, or after the server of the
// only one has died.
func (r *roll) begin() *state.Roll {
	first := r.first()
	switch {
	case r.Restores != 0 && len(r.by[waiting]) > 0:
		return r.move(api.PhaseRest, r.due(api.PhaseRest))
	case first != nil:
		return r.move(r.firstPhase(), []*api.Instance{first})
	case len(r.by[away]) == 0:
		return r.enter(api.PhaseAll) // nothing works, so there is nothing to lose
	case r.late():
		return r.undo(fmt.Sprintf("no instance could try it within %s: %s has no server that is up", api.Duration(r.limit()), r.by[away][0].Ref()))
	default:
		return nil
	}
}

// firstPhase returns the phase in which the first instance moves.
func (r *roll) firstPhase() api.RolloutPhase {
	switch {
	case r.Promoted == r.Revision, len(r.by[waiting])+len(r.by[resting])+len(r.by[away])+r.moved() == 0:
		return api.PhaseAll
	case r.Restores != 0:
		return api.PhaseRest
	default:
		return api.PhaseOne
	}
}

// due returns the instances that move next in a phase; none if the phase is complete.
func (r *roll) due(phase api.RolloutPhase) []*api.Instance {
	from := r.by[waiting]
	awake := len(from) + r.moved()
	n := (awake + 9) / 10
	switch {
	case phase == api.PhaseFailing && r.Phase != phase: // in one batch, which is their excuse
		return r.curable()
	case phase == api.PhaseTenth:
		n = min(n, max(n, 2)-r.moved())
	case phase == api.PhaseRest && r.Restores != 0:
		n = (awake + 2) / 3
	case phase == api.PhaseRest:
	case phase == api.PhaseSleepers && r.lazy():
	case phase == api.PhaseSleepers:
		from = slices.Concat(from[:min(n, len(from))], r.by[resting]) // those that woke during the last trial come first
		n = min(max(r.total()/10, minSleepers), maxSleepers)
	default:
		return nil
	}
	return from[:min(max(n, 0), len(from))]
}

// move gives instances the revision. If some of them need spares, it starts those instead, and the
// instances are due again once the spares serve.
func (r *roll) move(phase api.RolloutPhase, instances []*api.Instance) *state.Roll {
	step, needed := r.enter(phase), map[string]int{}
	for _, i := range instances {
		n, f := needed[i.Fleet], api.Fleet{Service: i.Service, Name: i.Fleet}
		if !r.needsSpare(i) || n == api.MaxSpares {
			continue
		}
		needed[i.Fleet]++
		if _, exists := r.view.Instance(f.Spare(n)); !exists {
			step.Spares = append(step.Spares, state.Spare{Fleet: f.Name, Number: n})
		}
	}
	if len(step.Spares) == 0 {
		step.Next = ids(instances)
	}
	return step
}

// needsSpare reports whether another member can, and should, do the work of i while i restarts.
func (r *roll) needsSpare(i *api.Instance) bool {
	s := r.service
	oneSocket := s.Socket != "" && !strings.Contains(s.Socket, "{id}") && !strings.Contains(s.Socket, "{data_dir}")
	return i.Fleet != "" && i.RetiredAt == nil && i.State().Serving() && !i.HasData(s) && s.Disconnect() != api.DisconnectStop && !oneSocket
}

// readySpares returns the ids of the spares that are healthy and still lack their weight.
func (r *roll) readySpares() (ready []string) {
	for _, i := range r.by[working] {
		if !i.IsSpare() || !i.Observed.Healthy {
			continue
		}
		if f, ok := r.view.Fleet(api.Ref{Service: i.Service, ID: i.Fleet}); ok && f.EffectiveWeight() != i.EffectiveWeight() {
			ready = append(ready, i.ID)
		}
	}
	return ready
}

// awaitAll returns the next step when all instances have the revision, so that there is none to go
// back to. The rollout is over when it works somewhere. A bundle has to do so for one trial.
func (r *roll) awaitAll() *state.Roll {
	slow, bad := r.by[trying], r.by[failing]
	deployed := r.service.HasBundle() && r.Phase == api.PhaseAll && r.State == api.RolloutRolling && !r.Forced
	switch {
	case r.State == api.RolloutPaused:
		return nil
	case len(slow) > 0 && !r.late():
		return r.interruptTrial()
	case len(slow) == 0 && len(r.by[working]) > 0 && deployed && r.untried():
		return r.beginTrial()
	case len(r.by[working]) > 0, r.Phase == api.PhaseBack:
		return r.done()
	case r.State == api.RolloutHalted && len(slow)+len(bad)+len(r.by[away]) > 0:
		return nil
	case len(bad) > 0:
		return r.undo(failureOf(bad[0]))
	case len(slow)+len(r.by[away]) == 0:
		return r.done()
	case r.late():
		return r.undo(fmt.Sprintf("no instance has become healthy within %s", api.Duration(r.limit())))
	default:
		return nil
	}
}

// fail returns the step after a failure. The service goes back whole, unless instances with data
// work with an unpromoted revision: their data may not suit the old one. Then only the others go
// back, and the rollout halts.
func (r *roll) fail(culprit *api.Instance, reason string) *state.Roll {
	step, stay := r.same(), 0
	step.Updated = 0
	for at, instances := range r.by {
		for _, i := range instances {
			switch {
			case i.ServiceRevision == 0, i.IsSpare(), r.view.Single(i):
			case r.settled(i):
				step.Updated++
			case i == culprit, progress(at) == troubled, !i.HasData(r.service), progress(at) == failing, !r.hasStarted(i), progress(at) == trying && r.batch[i.ID]:
				step.Back = append(step.Back, i.ID)
			case i.ServiceRevision == r.Revision:
				step.Updated++
			default:
				stay++
			}
		}
	}
	switch {
	case r.State == api.RolloutHalted:
	case stay+step.Updated == 0:
		return r.undo(reason)
	default:
		step.State, step.Reason, step.At, step.TrialSince = api.RolloutHalted, reason, r.now, time.Time{}
	}
	return step
}

func failureOf(i *api.Instance) string {
	return strings.TrimSuffix(i.Ref().String()+" failed: "+i.Observed.Reason, ": ")
}

// failures names the first of some instances that don't work, and counts the others.
func failures(all []*api.Instance) string {
	text := fmt.Sprintf("%s is %s", all[0].Ref(), all[0].State())
	if ailing(all[0]) {
		text = failureOf(all[0])
	}
	if len(all) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(all)-1)
	}
	return text
}

// same returns a step that only brings the counts up to date.
func (r *roll) same() *state.Roll {
	return &state.Roll{
		Service: r.service.Name, Revision: r.Revision, Step: r.Step, State: r.State, Phase: r.Phase, Reason: r.Reason,
		Updated: regular(r.by[working]), Total: r.total(), At: r.Since, TrialSince: r.TrialSince,
	}
}

// enter returns a step in a phase, whose time begins now.
func (r *roll) enter(phase api.RolloutPhase) *state.Roll {
	step := r.same()
	step.Phase, step.At, step.TrialSince = phase, r.now, time.Time{}
	return step
}

func (r *roll) undo(reason string) *state.Roll {
	step := r.same()
	step.Undo, step.Reason = true, reason
	return step
}

// done promotes the revision, and says how many instances were seen working with it. The spares
// leave the traffic first.
func (r *roll) done() *state.Roll {
	step := r.same()
	for _, i := range r.spares {
		if i.Desired == api.DesiredRunning && i.Observed != nil {
			step.Drain, step.At = append(step.Drain, i.ID), r.now
		}
	}
	if len(step.Drain) > 0 {
		return step
	}
	if len(r.spares) > 0 && r.age < drainTime {
		return nil
	}
	step.Done, step.Reason = true, fmt.Sprintf("%d of %d instances work with it", step.Updated, step.Total)
	if step.Total == 0 {
		step.Reason = "no instance has started with it"
	}
	if later := regular(r.by[resting]); later > 0 {
		step.Reason += fmt.Sprintf("; %d asleep get it at their next start", later)
	}
	if at := slices.IndexFunc(r.by[away], func(i *api.Instance) bool { return !i.IsSpare() }); at >= 0 {
		step.Reason += fmt.Sprintf("; %d without a working server, such as %s, may still run the former revision: see 'ten health'",
			regular(r.by[away]), r.by[away][at].Ref())
	}
	if n := len(r.by[exempt]); n > 0 {
		step.Reason += fmt.Sprintf("; %d with a bundle of their own stay as they are", n)
	}
	if still := r.by[troubled]; len(still) > 0 {
		step.Reason += "; as with the former revision, " + failures(still)
	}
	if bad := slices.Concat(r.by[failing], r.by[trying]); len(bad) > 0 {
		step.Failure = failures(bad)
	}
	return step
}

func ids(instances []*api.Instance) []string {
	out := make([]string, len(instances))
	for n, i := range instances {
		out[n] = i.ID
	}
	return out
}
