package state

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Roll takes the rollout of a service a step on. It has no effect unless the rollout is still that
// of Revision at Step: a user may have changed the service, or paused it, since the step was planned.
type Roll struct {
	Service  string `json:"service"`
	Revision uint64 `json:"revision"`
	Step     int    `json:"step,omitempty"`
	// Done promotes the revision: there is no rollout any more. Reason is a remark for the history.
	Done bool `json:"done,omitempty"`
	// Failure, with Done, names the instances that fail although the rollout ends.
	Failure string `json:"failure,omitempty"`
	// Undo takes the whole service back to the promoted revision, for Reason.
	Undo bool `json:"undo,omitempty"`
	// Next are the ids of instances that are to run the revision from now on. Back are those that
	// get back the revision that they had.
	Next []string `json:"next,omitempty"`
	Back []string `json:"back,omitempty"`
	// Spares are to be started. Shift are the ids of spares that get the weight of their fleet.
	Spares []Spare  `json:"spares,omitempty"`
	Shift  []string `json:"shift,omitempty"`
	// Drain are the ids of spares that leave the traffic, before they are removed.
	Drain []string `json:"drain,omitempty"`

	// The rest become the fields of the rollout. The phase "all" gives every instance the revision.
	State      api.RolloutState `json:"state,omitempty"`
	Phase      api.RolloutPhase `json:"phase,omitempty"`
	Reason     string           `json:"reason,omitempty"`
	Updated    int              `json:"updated,omitempty"`
	Total      int              `json:"total,omitempty"`
	At         time.Time        `json:"at,omitzero"` // its Since
	TrialSince time.Time        `json:"trial_since,omitzero"`
}

// Spare names a spare of a fleet; see [api.Fleet.Spare].
type Spare struct {
	Fleet  string `json:"fleet"`
	Number int    `json:"number"`
}

// apply returns the service as it is then, nil if there is none.
func (c *Roll) apply(t *txn) (any, error) {
	have, ok := t.services.get(c.Service)
	if !ok {
		return (*api.Service)(nil), nil
	}
	if r := have.spec.Rollout; r == nil || r.Revision != c.Revision || r.Step != c.Step {
		return have.spec, nil
	}
	d := t.draft(have)
	d.spec.Rollout.Updated, d.spec.Rollout.Total = c.Updated, c.Total
	switch {
	case c.Done:
		if c.Failure != "" {
			d.note(api.HistoryFailed, c.Failure)
		}
		d.promote(c.Reason)
	case c.Undo:
		d.fail(c.Reason)
	default:
		d.step(c)
	}
	return d.store(), nil
}

// phaseTexts are the entries of the history for the phases that get one.
var phaseTexts = map[api.RolloutPhase]string{
	api.PhaseOne:      "one instance tries it",
	api.PhaseTenth:    "a tenth of the instances follow",
	api.PhaseRest:     "the remaining instances follow",
	api.PhaseSleepers: "each sleeping instance starts once",
	api.PhaseFailing:  "the instances that failed before try it",
}

func (d *draft) step(c *Roll) {
	r := d.spec.Rollout
	if text := phaseTexts[c.Phase]; c.Phase != r.Phase && text != "" {
		d.note(api.HistoryStep, text)
	}
	d.setState(c.State, c.Reason)
	r.Phase, r.Since, r.TrialSince = c.Phase, c.At, c.TrialSince
	if c.Phase == api.PhaseAll {
		d.giveToAll()
	}
	d.each(c.Drain, d.t.drainSpare)
	if r.Promoted == r.Revision {
		return
	}
	if len(c.Next)+len(c.Spares) > 0 || !c.TrialSince.IsZero() {
		d.Batch = slices.Clone(c.Next)
	}
	d.each(c.Next, d.advance)
	d.each(c.Back, d.retreat)
	for _, s := range c.Spares {
		if f, ok := d.t.fleets.get(api.Ref{Service: c.Service, ID: s.Fleet}); ok {
			d.t.createSpare(f, s.Number, r.Revision)
			d.Batch = append(d.Batch, f.Spare(s.Number).ID)
		}
	}
	d.each(c.Shift, d.t.shiftWeight)
}

// setState records a decision about the rollout. Its step begins anew.
func (d *draft) setState(state api.RolloutState, reason string) {
	r := d.spec.Rollout
	switch state {
	case r.State:
	case api.RolloutHalted:
		d.note(api.HistoryHalted, reason)
		d.removeSpares()
	case api.RolloutPaused:
		d.note(api.HistoryPaused, "")
	case api.RolloutRolling:
		d.note(api.HistoryResumed, "")
	}
	r.State, r.Reason, r.Since, r.TrialSince = state, shortened(reason), d.t.now, time.Time{}
	r.Step++
}

// resume continues a paused or halted rollout. After a failure it begins with its first step again.
func (d *draft) resume() {
	if r := d.spec.Rollout; r.State == api.RolloutHalted {
		r.Phase = firstPhase(&d.spec)
	}
	d.setState(api.RolloutRolling, "")
}

func firstPhase(s *api.Service) api.RolloutPhase {
	switch {
	case s.Unbuilt():
		return api.PhaseBuild
	case s.HasBundle():
		return api.PhaseFetch
	default:
		return api.PhaseOne
	}
}

func (d *draft) each(ids []string, f func(*api.Instance)) {
	for _, id := range ids {
		if i, ok := d.t.instances.get(api.Ref{Service: d.spec.Name, ID: id}); ok {
			f(i)
		}
	}
}

// advance gives an instance the new revision. It notes where the instance returns to after a failure:
// to its own bundle, or to an unpromoted revision that its data work with.
func (d *draft) advance(i *api.Instance) {
	s, from, o := d.service(), i.ServiceRevision, i.Observed
	switch {
	case from == d.spec.Rollout.Revision, s.exempt(i):
		return
	case from == 0:
		delete(d.Before, i.ID) // of an earlier instance of that name
	case s.single(from):
		d.Before[i.ID] = from
	case !s.single(d.Before[i.ID]) && o != nil && o.ServiceRevision >= from && (o.Healthy || o.State == api.StateAsleep) && i.HasData(s.spec):
		d.Before[i.ID] = from
	}
	d.t.assign(i, d.spec.Rollout.Revision)
}

// retreat undoes advance.
func (d *draft) retreat(i *api.Instance) {
	if i.ServiceRevision != 0 && !d.service().single(i.ServiceRevision) {
		d.t.assign(i, d.Before[i.ID])
		delete(d.Before, i.ID)
	}
}

func (t *txn) assign(have *api.Instance, revision uint64) {
	if have.ServiceRevision != revision {
		i := *have
		i.ServiceRevision = revision
		t.storeInstance(&i)
	}
}

// giveToAll makes the newest revision the one that all instances run.
func (d *draft) giveToAll() {
	s, r := d.service(), d.spec.Rollout
	if left := s.at(0).Program(); r.Restores != 0 && r.Restores < left {
		d.Fates[left] = api.RevisionRolledBack // the next rollback goes further back
	}
	for i := range ofService(d.t.instances, d.spec.Name) {
		if !s.exempt(i) {
			d.t.assign(i, 0)
		}
	}
	r.Promoted = r.Revision
	clear(d.Before)
}

// promote ends the rollout.
func (d *draft) promote(remark string) {
	d.removeSpares()
	d.giveToAll()
	if r := d.spec.Rollout; r.Phase != api.PhaseBack || r.Updated > 0 {
		d.Fates[d.spec.Program()] = api.RevisionPrevious
	}
	d.note(api.HistoryPromoted, remark)
	d.spec.Rollout, d.Batch = nil, nil
}

func (d *draft) removeSpares() {
	for f := range ofService(d.t.fleets, d.spec.Name) {
		d.t.removeSpares(f)
	}
}

// recall takes every instance off the unpromoted revisions, and reports whether any ran one.
func (d *draft) recall() (moved bool) {
	d.removeSpares()
	s := d.service()
	for i := range ofService(d.t.instances, d.spec.Name) {
		if i.ServiceRevision == 0 || s.single(i.ServiceRevision) {
			continue
		}
		to := d.Before[i.ID]
		if !s.single(to) {
			to = 0
		}
		d.t.assign(i, to)
		moved = true
	}
	clear(d.Before)
	return moved
}

// fail ends a rollout whose revision does not work: the service goes back. The rollout halts instead
// if there is nothing to go back to, if data depend on what an earlier attempt has left, or if a
// file declares the revision, so that people see that the file is wrong.
func (d *draft) fail(reason string) {
	r, s := d.spec.Rollout, d.service()
	moved := func(i *api.Instance) bool {
		return i.ServiceRevision == r.Revision && r.Phase != api.PhaseBuild && r.Phase != api.PhaseFetch
	}
	needed := false
	for i := range ofService(d.t.instances, d.spec.Name) {
		had := i.ServiceRevision
		if moved(i) {
			had = d.Before[i.ID]
		}
		needed = needed || had != 0 && !s.single(had) && i.HasData(s.spec)
	}
	switch {
	case r.Promoted == r.Revision:
	case needed:
		for i := range ofService(d.t.instances, d.spec.Name) {
			if moved(i) {
				d.retreat(i)
				r.Updated = 0
			}
		}
	case d.FromFile:
		reason += d.migratedNote()
		d.recall()
		r.Updated = 0
	default:
		d.goBack(d.spec.WithProgramOf(s.at(0)), api.RevisionFailed, reason)
		return
	}
	d.setState(api.RolloutHalted, reason)
}

// goBack gives up the revision that is being rolled out, for s, which has the promoted program. All
// instances return at once. A rollout in the phase "back" waits for them.
func (d *draft) goBack(s *api.Service, fate api.RevisionStatus, reason string) {
	promoted := d.service().at(0)
	if fate == api.RevisionFailed || d.spec.Rollout.Restores == 0 { // an aborted rollback says nothing of its revision
		d.Fates[d.spec.Program()] = fate
	}
	reason += d.migratedNote()
	d.note(api.HistoryWentBack, reason)
	moved := d.recall()
	d.shelve()
	s.ProgramRevision, s.Built, s.Rollout = promoted.Program(), promoted.Built, nil
	if moved {
		s.Rollout = &api.Rollout{
			State: api.RolloutRolling, Phase: api.PhaseBack, Revision: d.t.at, Promoted: d.t.at,
			Restores: s.Program(), Reason: shortened(reason), Since: d.t.now,
		}
	}
	d.NewBundle = false
	d.replace(s)
}

// migratedNote warns of the instances that have served with migrated data and are about to get older
// code; "" if there are none. Only their servers know whether somebody has written.
func (d *draft) migratedNote() string {
	s := d.service()
	var served []*api.Instance
	for i := range ofService(d.t.instances, d.spec.Name) {
		told, o := i.ServiceRevision, i.Observed
		if told != 0 && !s.single(told) && o != nil && o.ServiceRevision >= told && (o.State.Serving() || o.State == api.StateAsleep) &&
			s.at(told).Migrate != "" && i.HasData(s.spec) {
			served = append(served, i)
		}
	}
	if len(served) == 0 || d.spec.Rollout.Restores != 0 {
		return ""
	}
	more := ""
	if len(served) > 1 {
		more = fmt.Sprintf(" and %d more", len(served)-1)
	}
	return fmt.Sprintf(". The data of %s%s stay migrated if somebody has written to them; 'ten snapshot ls %[1]s' then lists those from before", served[0].Ref(), more)
}

// declare makes s the service, and starts, resumes or takes back a rollout as needed. It reports
// whether that has changed anything.
func (d *draft) declare(s *api.Service, fromFile bool) bool {
	r := d.spec.Rollout
	switch {
	case s.SameProgram(&d.spec):
		// Declaring it again is how users try again. Every start of a server declares its file, though.
		again := r != nil && r.State == api.RolloutHalted && (!fromFile || d.FromFile)
		if again {
			d.resume()
		}
		if s.Equal(&d.spec) {
			return again
		}
		s.ProgramRevision, s.Built, s.Rollout = d.spec.ProgramRevision, d.spec.Built, r
		d.replace(s)
	case r != nil && s.SameProgram(d.service().at(0)):
		d.goBack(s, api.RevisionRolledBack, "the former settings were declared again")
	default:
		s.ProgramRevision, s.Built = d.t.at, d.builtFor(s)
		d.start(s, api.HistoryRevision)
		d.FromFile = fromFile
	}
	return true
}

// start begins the rollout of s, which has another program than the newest revision.
func (d *draft) start(s *api.Service, kind api.HistoryKind) {
	old, promoted := d.spec, d.service().at(0)
	r := &api.Rollout{State: api.RolloutRolling, Phase: firstPhase(s), Revision: d.t.at, Promoted: old.Revision, Since: d.t.now}
	r.Pulls = s.Image != "" && s.Unbuilt()
	if was := old.Rollout; was != nil {
		r.Promoted = was.Promoted
		d.supersede(s)
	}
	if promoted.Unbuilt() { // nothing can run it
		r.Promoted = r.Revision
	}
	if kind == api.HistoryRollback {
		r.Restores = s.Program()
	}
	d.shelve()
	s.Rollout = r
	d.replace(s)
	d.FromFile, d.NewBundle = false, s.Bundle != promoted.Bundle || s.Image != promoted.Image
	d.note(kind, changes(&old, s))
	if !s.HasBundle() && !d.t.mayRun(s.Name) {
		d.promote("")
	}
}

// supersede ends the present rollout because that of next begins.
func (d *draft) supersede(next *api.Service) {
	switch n := d.spec.Program(); {
	case d.spec.Rollout.State == api.RolloutHalted:
		d.Fates[n] = api.RevisionFailed
	case d.Fates[n] == "":
		d.Fates[n] = api.RevisionSuperseded
	}
	d.note(api.HistorySuperseded, fmt.Sprintf("revision %d follows", next.Program()))
	d.removeSpares()
}

// newDraft returns the draft of a new service. A bundle is built and fetched even without instances.
func (t *txn) newDraft(s *api.Service) *draft {
	d := &draft{t: t, ledger: (&ledger{Service: s.Name, FromFile: s.Source == api.SourceFile}).clone()}
	s.ProgramRevision = t.at
	s.Rollout = &api.Rollout{State: api.RolloutRolling, Phase: firstPhase(s), Revision: t.at, Promoted: t.at, Since: t.now, Pulls: s.Image != ""}
	d.replace(s)
	d.note(api.HistoryRevision, "declared")
	if !s.HasBundle() {
		d.promote("")
	}
	return d
}

// mayRun reports whether a service has an instance that is not held down.
func (t *txn) mayRun(service string) bool {
	for i := range ofService(t.instances, service) {
		if i.Desired != api.DesiredStopped {
			return true
		}
	}
	return false
}

// Batch returns the ids of the instances that the last step of a service's rollout has moved. It is
// empty once their trial has begun.
func (v *View) Batch(service string) []string {
	if s, ok := v.services.get(service); ok && s.ledger != nil {
		return s.ledger.Batch
	}
	return nil
}

// Rolling yields the services that have a rollout, ordered by name.
func (v *View) Rolling() iter.Seq[*api.Service] { return v.rolling.all() }
