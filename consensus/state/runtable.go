package state

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// JobClock is where the schedule of a job stands.
type JobClock struct {
	Service string `json:"service"`
	Job     string `json:"job"`
	// Schedule and TimeZone are what Next was worked out from. Without Schedule there is no clock.
	Schedule string    `json:"schedule,omitempty"`
	TimeZone string    `json:"time_zone,omitempty"`
	Next     time.Time `json:"next,omitzero"`
	// After is the id of the last instance that has got its run for Next.
	After string `json:"after,omitempty"`
}

func (c *JobClock) key() api.Ref { return api.Ref{Service: c.Service, ID: c.Job} }

func (c *JobClock) equal(o JobClock) bool {
	same := c.Next.Equal(o.Next)
	o.Next = c.Next
	return same && *c == o
}

// runTable holds runs and clocks. A series is the runs of one job, the builds or the commands, for
// one instance or for the service itself.
type runTable struct {
	byID     tree[string, *api.Run]
	bySeries tree[*api.Run, *api.Run]
	// active has the runs that have not ended: by node, state and kind, the oldest first.
	active tree[*api.Run, *api.Run]
	clocks tree[api.Ref, *JobClock]
}

var (
	runsByID     = &order[string, *api.Run]{func(r *api.Run) string { return r.ID }, strings.Compare}
	runsBySeries = runOrder(compareSeries)
	runsByQueue  = runOrder(compareQueues)
	clocksByJob  = &order[api.Ref, *JobClock]{(*JobClock).key, compareRefs}
)

// runOrder orders runs by a group, and by age within it.
func runOrder(group func(a, b *api.Run) int) *order[*api.Run, *api.Run] {
	return &order[*api.Run, *api.Run]{
		func(r *api.Run) *api.Run { return r },
		func(a, b *api.Run) int { return cmp.Or(group(a, b), compareAge(a, b)) },
	}
}

func compareAge(a, b *api.Run) int {
	return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
}

func compareSeries(a, b *api.Run) int {
	return cmp.Or(compareRefs(a.Ref(), b.Ref()), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Job, b.Job))
}

func compareQueues(a, b *api.Run) int {
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.State, b.State), cmp.Compare(a.Kind, b.Kind))
}

func newRunTable() runTable {
	return runTable{runsByID.tree(), runsBySeries.tree(), runsByQueue.tree(), clocksByJob.tree()}
}

// set stores r, which must not be changed afterwards.
func (t *runTable) set(r *api.Run) {
	if was, ok := t.byID.get(r.ID); ok {
		t.active = t.active.delete(was)
	}
	t.byID, t.bySeries, t.active = t.byID.put(r), t.bySeries.put(r), t.active.keep(r, !r.State.Ended())
}

func (t *runTable) remove(r *api.Run) {
	t.byID, t.bySeries, t.active = t.byID.delete(r.ID), t.bySeries.delete(r), t.active.delete(r)
}

// runsFrom yields the runs of t from first on, as long as they belong.
func runsFrom(t tree[*api.Run, *api.Run], first *api.Run, belongs func(*api.Run) bool) iter.Seq[*api.Run] {
	return func(yield func(*api.Run) bool) {
		t.walkFrom(t.root, first, func(r *api.Run) bool { return belongs(r) && yield(r) })
	}
}

// series yields the runs of the series that like belongs to, the oldest first.
func (t *runTable) series(like *api.Run) iter.Seq[*api.Run] {
	first := &api.Run{Service: like.Service, Instance: like.Instance, Kind: like.Kind, Job: like.Job}
	return runsFrom(t.bySeries, first, func(r *api.Run) bool { return compareSeries(r, first) == 0 })
}

// of yields the runs of an instance. Without an id it yields all of the service, and all for the zero Ref.
func (t *runTable) of(ref api.Ref) iter.Seq[*api.Run] {
	return runsFrom(t.bySeries, &api.Run{Service: ref.Service, Instance: ref.ID}, func(r *api.Run) bool {
		return ref.Service == "" || r.Service == ref.Service && selects(ref.ID, r.Instance)
	})
}

func selects[T ~string](want, have T) bool { return want == "" || want == have }

// drop forgets the runs of an instance, or of a service for a Ref without id. Their nodes end them.
func (t *runTable) drop(ref api.Ref) {
	if t.byID.len == 0 {
		return
	}
	for r := range t.of(ref) {
		t.remove(r)
	}
}

// Run returns a run by id.
func (v *View) Run(id string) (*api.Run, bool) { return v.runs.byID.get(id) }

// ActiveRuns yields the runs that have not ended.
func (v *View) ActiveRuns() iter.Seq[*api.Run] { return v.runs.active.all() }

// RunsOn yields the pending or the running runs of one kind on a node, the oldest first.
func (v *View) RunsOn(node string, state api.RunState, kind api.RunKind) iter.Seq[*api.Run] {
	first := &api.Run{Node: node, State: state, Kind: kind}
	return runsFrom(v.runs.active, first, func(r *api.Run) bool { return compareQueues(r, first) == 0 })
}

// Runs returns the runs that a query selects, the newest first.
func (v *View) Runs(q api.RunQuery) []*api.Run {
	var out []*api.Run
	for r := range v.runs.of(api.Ref{Service: q.Service, ID: q.Instance}) {
		if selects(q.Instance, r.Instance) && selects(q.Job, r.Job) && selects(q.Kind, r.Kind) && (!q.Failed || r.State.Bad()) {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *api.Run) int { return compareAge(b, a) })
	return out[:min(len(out), cmp.Or(q.Limit, 100))]
}

// JobClock returns the clock of a job; one without a schedule if it has none.
func (d *data) JobClock(service, job string) JobClock {
	if c, ok := d.runs.clocks.get(api.Ref{Service: service, ID: job}); ok {
		return *c
	}
	return JobClock{Service: service, Job: job}
}

// JobClocks yields every clock.
func (v *View) JobClocks() iter.Seq[*JobClock] { return v.runs.clocks.all() }

// Jobs returns the jobs of a service, or of all with "", ordered by service and name.
func (v *View) Jobs(service string) (out []*api.JobStatus) {
	for s := range v.Services() {
		if !selects(service, s.Name) || len(s.Jobs) == 0 {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
			out = append(out, v.jobStatus(s, name))
		}
	}
	return out
}

func (v *View) jobStatus(s *api.Service, name string) *api.JobStatus {
	j := &api.JobStatus{Service: s.Name, Name: name, Job: s.Jobs[name], Next: v.JobClock(s.Name, name).Next}
	last := map[string]*api.Run{} // by instance
	for r := range v.runs.of(api.Ref{Service: s.Name}) {
		switch {
		case r.Job != name || !Declares(s, r):
		case r.State.Ended():
			j.Last, last[r.Instance] = endedLater(j.Last, r), r
		default:
			j.Active++
		}
	}
	for _, r := range last {
		// A stopped instance gets no further run that could clear its failure.
		if i, ok := v.Instance(r.Ref()); r.State.Bad() && (!ok || i.Desired != api.DesiredStopped) {
			j.Failing, j.Failure = j.Failing+1, endedLater(j.Failure, r)
		}
	}
	return j
}

func compareEnds(a, b *api.Run) int { return cmp.Or(a.EndedAt.Compare(b.EndedAt), compareAge(a, b)) }

// endedLater returns the run that ended later. The first may be nil.
func endedLater(a, b *api.Run) *api.Run {
	if a != nil && compareEnds(a, b) > 0 {
		return a
	}
	return b
}

// Declares reports whether s has the job of a run, with the run's scope.
func Declares(s *api.Service, r *api.Run) bool {
	j, ok := s.Jobs[r.Job]
	return ok && (j.Per == api.PerService) == (r.Instance == "")
}

func (t *runTable) objects() int { return t.byID.len + t.clocks.len }

func (t *runTable) write(put func(snapshotLine)) {
	for r := range t.byID.all() {
		put(snapshotLine{Run: r})
	}
	for c := range t.clocks.all() {
		put(snapshotLine{JobClock: c})
	}
}

// readRun stores the run or the clock of a snapshot's line.
func (d *data) readRun(l *snapshotLine) error {
	if l.JobClock != nil {
		d.runs.clocks = d.runs.clocks.put(l.JobClock)
		return nil
	}
	if _, ok := d.services.get(l.Run.Service); !ok || l.Run.ID == "" {
		return errors.New("a run without id, or without its service before it")
	}
	d.runs.set(l.Run)
	return nil
}

// runsOver returns the runs after v has replaced now. A restore repeats no run: the present's runs
// and clocks win, and what only the snapshot has as active is lost.
func (v *View) runsOver(now *View, at time.Time) runTable {
	t := v.runs
	for r := range v.ActiveRuns() {
		lost := *r
		lost.State, lost.Reason, lost.EndedAt, lost.Canceling = api.RunLost, "the cluster's state was restored", at, false
		t.set(&lost)
	}
	for r := range now.runs.byID.all() {
		if saved, ok := t.byID.get(r.ID); ok {
			t.remove(saved)
		}
		if _, err := v.serviceOfRun(r); err == nil {
			t.set(r)
		}
	}
	t.clocks = now.runs.clocks
	return t
}
