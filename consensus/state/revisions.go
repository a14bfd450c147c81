package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// keepRevisions is how many earlier revisions a service keeps beside those in use. It also keeps
// that many that worked, so that failed deploys don't push out what a rollback needs.
const keepRevisions = 5

// all returns the kept revisions, and the newest one last.
func (s *service) all() []*api.Service { return append(slices.Clip(s.revisions), s.spec) }

// at returns the service as an instance with that ServiceRevision runs it.
func (s *service) at(revision uint64) *api.Service {
	if r := s.spec.Rollout; r != nil && revision == 0 {
		revision = r.Promoted
	}
	for _, k := range s.revisions {
		if k.Revision == revision {
			return k
		}
	}
	return s.spec
}

// program returns the revision with that [api.Service.Program]; nil if it is not kept.
func (s *service) program(n uint64) *api.Service {
	return s.newest(func(k *api.Service) bool { return k.Program() == n })
}

// newest returns the newest revision that fits; nil if none does.
func (s *service) newest(fits func(*api.Service) bool) *api.Service {
	for _, k := range slices.Backward(s.all()) {
		if fits(k) {
			return k
		}
	}
	return nil
}

// single reports whether a revision was deployed to single instances.
func (s *service) single(revision uint64) bool {
	return s.ledger != nil && s.ledger.Fates[revision] == api.RevisionSingle
}

// exempt reports whether rollouts pass an instance by; see [View.Exempt].
func (s *service) exempt(i *api.Instance) bool {
	r := s.spec.Rollout
	return s.single(i.ServiceRevision) && (r == nil || !s.ledger.NewBundle || i.ServiceRevision > r.Revision)
}

// draft is a copy of a service, its revisions and its ledger, which a command changes and stores.
type draft struct {
	t         *txn
	spec      api.Service
	revisions []*api.Service
	ledger
}

func (t *txn) draft(have *service) *draft {
	d := &draft{t: t, spec: *have.spec, revisions: slices.Clone(have.revisions), ledger: have.history().clone()}
	d.spec.ProgramRevision = d.spec.Program()
	if r := d.spec.Rollout; r != nil {
		d.spec.Rollout = new(*r)
	}
	return d
}

// service returns the draft as it is now, for look-ups.
func (d *draft) service() *service {
	return &service{spec: new(d.spec), revisions: d.revisions, ledger: &d.ledger}
}

// store ends the work on a draft, and returns the service.
func (d *draft) store() *api.Service {
	d.prune()
	s := new(d.spec)
	d.t.storeService(s, d.revisions)
	d.t.setLedger(new(d.ledger))
	return s
}

// replace makes s the service. What applies at once reaches the kept revisions too.
func (d *draft) replace(s *api.Service) {
	d.spec = *s
	d.spec.Revision, d.spec.UpdatedAt = d.t.at, d.t.now
	for n, k := range d.revisions {
		kept := s.WithProgramOf(k)
		kept.Revision, kept.UpdatedAt, kept.Rollout = k.Revision, k.UpdatedAt, nil
		d.revisions[n] = kept
	}
	d.t.forgetUnfit(s.Name, "")
}

// shelve adds the newest revision to the kept ones, under the number by which instances know it.
func (d *draft) shelve() {
	k := d.spec
	if k.Rollout != nil {
		k.Revision, k.Rollout = k.Rollout.Revision, nil
	}
	d.revisions = append(d.revisions, &k)
}

// prune forgets the revisions that are neither in use nor among the last ones.
func (d *draft) prune() {
	used := map[uint64]bool{}
	if r := d.spec.Rollout; r != nil {
		used[r.Promoted] = true
	}
	for i := range ofService(d.t.instances, d.spec.Name) {
		used[i.ServiceRevision] = true
	}
	for _, revision := range d.Before {
		used[revision] = true
	}
	var kept []*api.Service
	programs, recent, worked := map[uint64]bool{d.spec.Program(): true, d.service().at(0).Program(): true}, 0, 0
	for _, k := range slices.Backward(d.revisions) {
		keep := used[k.Revision]
		if !programs[k.Program()] {
			if d.Fates[k.Program()] == api.RevisionPrevious {
				worked++
				keep = keep || worked <= keepRevisions
			}
			recent++
			keep = keep || recent <= keepRevisions
		}
		if keep {
			kept, programs[k.Program()] = append(kept, k), true
		}
	}
	slices.Reverse(kept)
	d.revisions = kept
	maps.DeleteFunc(d.Fates, func(n uint64, _ api.RevisionStatus) bool { return !programs[n] })
}

// builtFor returns the result of an earlier build that s can use; "" if there is none. The build of
// a revision that failed is done again: it may have been the cause.
func (d *draft) builtFor(s *api.Service) string {
	if s.Image != "" {
		return d.pulledFor(s)
	}
	k := d.service().newest(func(k *api.Service) bool {
		fate := d.Fates[k.Program()]
		return k.Built != "" && k.Image == "" && k.Bundle == s.Bundle && k.Build == s.Build && k.Workdir == s.Workdir &&
			fate != api.RevisionFailed && fate != api.RevisionRolledBack
	})
	return cmp.Or(k, &api.Service{}).Built
}

// awaitsBuild reports whether somebody waits for the build of k, which is one of the revisions of s.
func (s *service) awaitsBuild(k *api.Service) bool {
	return k.Unbuilt() && (k.Rollout != nil && k.Rollout.State != api.RolloutHalted || s.single(k.Revision))
}

// Unbuilt yields the revisions that wait for their build, ordered by service.
func (d *data) Unbuilt() iter.Seq[*api.Service] {
	return func(yield func(*api.Service) bool) {
		for s := range d.services.all() {
			if s.ledger == nil {
				continue
			}
			for _, k := range s.all() {
				if s.awaitsBuild(k) && !yield(k) {
					return
				}
			}
		}
	}
}

// endBuild stores the result of a revision's build, or its failure. It has no effect if nobody waits
// for that build any more.
func (t *txn) endBuild(name string, program uint64, built, failure string) {
	have, ok := t.services.get(name)
	if !ok {
		return
	}
	k := have.program(program)
	if k == nil || !have.awaitsBuild(k) {
		return
	}
	d := t.draft(have)
	switch failed := failure != "" || built == ""; {
	case k == have.spec && failed:
		d.fail(failure)
	case failed:
		d.Fates[program] = api.RevisionFailed
		d.noteOf(k, api.HistoryHalted, failure)
	case k == have.spec && k.Image != "":
		d.endPull(built)
	case k == have.spec:
		d.spec.Built, d.spec.Rollout.Phase = built, api.PhaseFetch
		d.setState(d.spec.Rollout.State, "")
		d.note(api.HistoryBuilt, "bundle "+api.ShortDigest(built))
	default:
		done := *k
		done.Built = built
		d.revisions[slices.Index(d.revisions, k)] = &done
		kind := api.HistoryBuilt
		if k.Image != "" {
			kind = api.HistoryPulled
		}
		d.noteOf(k, kind, "bundle "+api.ShortDigest(built))
	}
	d.store()
}

// Revision returns a service in the revision that has the given [api.Service.Program].
func (d *data) Revision(name string, program uint64) (*api.Service, bool) {
	s, ok := d.services.get(name)
	if !ok {
		return nil, false
	}
	k := s.program(program)
	return k, k != nil
}

// ServiceOf returns the service as an instance is to run it: in the revision that is named for the
// instance, else in the promoted one.
func (v *View) ServiceOf(i *api.Instance) (*api.Service, bool) {
	s, ok := v.services.get(i.Service)
	if !ok {
		return nil, false
	}
	return s.at(i.ServiceRevision), true
}

// Single reports whether an instance runs a revision that was deployed to it alone.
func (v *View) Single(i *api.Instance) bool {
	s, ok := v.services.get(i.Service)
	return ok && s.single(i.ServiceRevision)
}

// Exempt reports whether the rollout passes an instance by. An instance with a bundle of its own
// keeps it until a later deploy gives the whole service another bundle.
func (v *View) Exempt(i *api.Instance) bool {
	s, ok := v.services.get(i.Service)
	return ok && s.exempt(i)
}

// BundlesInUse returns the digests of the bundles that a service runs from or can go back to.
func (d *data) BundlesInUse() map[string]bool {
	used := map[string]bool{}
	for s := range d.services.all() {
		for _, k := range s.all() {
			used[k.Bundle], used[k.Built], used[pushedImage(k)] = true, true, true
		}
	}
	delete(used, "")
	return used
}
