package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// StartRun adds a run that a user wants. It changes nothing if that run exists.
type StartRun struct {
	Request api.RunRequest `json:"request"`
	// Timeout applies if neither the request nor its job has one.
	Timeout api.Duration `json:"timeout"`
}

// CancelRun ends a run that waits, or has its node end it.
type CancelRun struct {
	ID string `json:"id"`
}

// ReportRun is what a node says about one of its runs. Running claims a pending run, pending gives a
// claimed one back, and any other state is its end.
type ReportRun struct {
	ID   string `json:"id"`
	Node string `json:"node"`
	// StartedAt identifies the claim. A report with another time is about another claim.
	StartedAt time.Time    `json:"started_at"`
	EndedAt   time.Time    `json:"ended_at,omitzero"`
	State     api.RunState `json:"state"`
	ExitCode  *int         `json:"exit_code,omitempty"`
	Reason    string       `json:"reason,omitempty"`
	Built     string       `json:"built,omitempty"` // the bundle that a build has made
}

// PlanRuns is what the leader has decided about runs. Parts that are stale have no effect.
type PlanRuns struct {
	Ticks  []Tick    `json:"ticks,omitempty"`
	Builds []api.Run `json:"builds,omitempty"`
	Moves  []RunMove `json:"moves,omitempty"`
}

// Tick sets a clock that is still at From, and adds its runs in the same step. So no time of a
// schedule counts twice, whoever leads.
type Tick struct {
	From JobClock  `json:"from"`
	To   JobClock  `json:"to"`
	Runs []api.Run `json:"runs,omitempty"`
}

// RunMove places or ends a run that is still in the state From.
type RunMove struct {
	ID     string       `json:"id"`
	From   api.RunState `json:"from"`
	To     api.RunState `json:"to"`
	Node   string       `json:"node,omitempty"`
	Reason string       `json:"reason,omitempty"`
}

// These numbers are part of the log's meaning.
const (
	maxCommands = 16 // active in one series
	maxBuilds   = 3  // lost in a row, before the rollout fails
	// A series keeps keptRuns ended runs. Instances share sharedRuns for each job, but keep leastRuns.
	keptRuns, sharedRuns, leastRuns = 20, 2000, 2
)

// serviceOfRun returns the service of a run, if that and the run's instance exist.
func (d *data) serviceOfRun(r *api.Run) (*api.Service, error) {
	s, ok := d.services.get(r.Service)
	if !ok {
		return nil, notFound("service", r.Service)
	}
	if i, ok := d.instances.get(r.Ref()); r.Instance != "" && (!ok || i.RetiredAt != nil) {
		return nil, notFound("instance", r.Target())
	}
	return s.spec, nil
}

func (c *StartRun) apply(t *txn) (any, error) {
	q := &c.Request
	if q.ID == "" {
		return nil, noKey("request.id")
	}
	r := api.Run{ID: q.ID, Kind: api.RunCommand, Service: q.Service, Instance: q.Instance, Job: q.Job, Command: q.Command}
	if q.Job != "" {
		r.Kind = api.RunJob
	}
	if have, ok := t.runs.byID.get(r.ID); ok {
		if compareSeries(have, &r) != 0 || !slices.Equal(have.Command, r.Command) {
			return nil, api.Errorf(api.CodeConflict, "start run %s: another run has this id", r.ID)
		}
		return have, nil
	}
	s, err := t.serviceOfRun(&r)
	if err == nil {
		err = t.admitRun(s, &r)
	}
	if err != nil {
		return nil, err
	}
	r.Timeout = cmp.Or(q.Timeout, s.Jobs[r.Job].Timeout, c.Timeout)
	return t.addRun(r), nil
}

func (t *txn) admitRun(s *api.Service, r *api.Run) error {
	_, known := s.Jobs[r.Job]
	switch active := t.activeLike(r); {
	case r.Kind == api.RunCommand && len(active) >= maxCommands:
		return api.Errorf(api.CodeConflict, "run command in %s: %d others have not ended", r.Target(), len(active))
	case r.Kind == api.RunCommand:
	case !known:
		return notFound("job", s.Name+"/"+r.Job)
	case !Declares(s, r) && r.Instance == "":
		return api.Errorf(api.CodeInvalid, "run job %s: it runs for each instance: name one", r.Job)
	case !Declares(s, r):
		return api.Errorf(api.CodeInvalid, "run job %s: it runs once for the service: name %s alone", r.Job, s.Name)
	case len(active) > 0:
		return api.Errorf(api.CodeConflict, "run job %s of %s: run %s has not ended, and a job has one run at a time", r.Job, r.Target(), active[0].ID)
	}
	return nil
}

func (t *txn) activeLike(like *api.Run) []*api.Run {
	return slices.DeleteFunc(slices.Collect(t.runs.series(like)), func(r *api.Run) bool { return r.State.Ended() })
}

func (t *txn) addRun(r api.Run) *api.Run {
	r.State, r.CreatedAt = api.RunPending, t.now
	return t.storeRun(r)
}

func (t *txn) storeRun(r api.Run) *api.Run {
	r.Node = t.nodeID(r.Node)
	t.runs.set(&r)
	t.changed = true
	return &r
}

func (c *CancelRun) apply(t *txn) (any, error) {
	have, ok := t.runs.byID.get(c.ID)
	if !ok {
		return nil, notFound("run", c.ID)
	}
	r := *have
	switch {
	case r.State.Ended() || r.Canceling:
		return have, nil
	case r.State == api.RunRunning:
		r.Canceling = true
		return t.storeRun(r), nil
	}
	return t.cancelWaiting(r), nil
}

func (t *txn) cancelWaiting(r api.Run) *api.Run {
	r.State, r.Reason, r.EndedAt = api.RunCanceled, "canceled before it started", t.now
	return t.endRun(r, "")
}

// apply returns the run as it is then.
func (c *ReportRun) apply(t *txn) (any, error) {
	have, ok := t.runs.byID.get(c.ID)
	if !ok {
		return nil, notFound("run", c.ID)
	}
	r := *have
	r.State, r.Reason = c.State, c.Reason
	running := have.State == api.RunRunning
	// A node that returns may know better than "lost". A lost build has a successor by then.
	corrects := have.State == api.RunLost && c.State != api.RunLost && have.Kind != api.RunBuild
	switch {
	case have.Node != c.Node:
	case have.State == api.RunPending && c.State == api.RunRunning:
		r.StartedAt = c.StartedAt
		t.expectData(&r)
		return t.storeRun(r), nil
	case !have.StartedAt.Equal(c.StartedAt):
	case running && c.State == api.RunPending:
		if r.StartedAt = (time.Time{}); r.Canceling {
			return t.cancelWaiting(r), nil
		}
		return t.storeRun(r), nil
	case c.State.Ended() && (running || corrects):
		r.ExitCode, r.EndedAt = c.ExitCode, c.EndedAt
		return t.endRun(r, c.Built), nil
	}
	return have, nil
}

// expectData notes where a run is about to write the first data of its instance. A move before the
// node's first report would otherwise leave them behind.
func (t *txn) expectData(r *api.Run) {
	have, ok := t.instances.get(r.Ref())
	if !ok || have.Node != r.Node || have.Observed != nil || have.DataNode != "" || have.Ending != nil {
		return
	}
	if s, ok := t.services.get(r.Service); ok && s.spec.Persist() {
		i := *have
		i.DataNode = i.Node
		t.storeInstance(&i)
	}
}

// endRun stores a run that has ended, and gives the outcome of a build to its rollout.
func (t *txn) endRun(r api.Run, built string) *api.Run {
	if r.Kind == api.RunBuild {
		switch {
		case r.State == api.RunSucceeded:
			t.endBuild(r.Service, r.Revision, built, "")
		case r.State != api.RunLost || r.Canceling || t.lostBuilds(&r)+1 >= maxBuilds:
			t.endBuild(r.Service, r.Revision, "", t.buildFailure(&r))
		}
	}
	r.Canceling = false
	t.trimRuns(&r)
	return t.storeRun(r)
}

func (t *txn) lostBuilds(like *api.Run) (n int) {
	for r := range t.runs.series(like) {
		if r.Revision == like.Revision && r.State == api.RunLost {
			n++
		}
	}
	return n
}

// trimRuns makes room in its series for a run that has just ended.
func (t *txn) trimRuns(newest *api.Run) {
	keep := keptRuns
	if s, ok := t.services.get(newest.Service); ok && newest.Kind == api.RunJob && newest.Instance != "" {
		keep = min(keep, max(leastRuns, sharedRuns/max(1, s.instances)))
	}
	older := slices.DeleteFunc(slices.SortedFunc(t.runs.series(newest), compareEnds), func(r *api.Run) bool {
		return !r.State.Ended() || r.ID == newest.ID
	})
	for _, r := range older[:max(0, len(older)+1-keep)] {
		t.runs.remove(r)
	}
}

func (c *PlanRuns) apply(t *txn) (any, error) {
	for _, m := range c.Moves {
		have, ok := t.runs.byID.get(m.ID)
		if !ok || have.State != m.From || m.From.Ended() {
			continue
		}
		r := *have
		if r.State, r.Node, r.Reason = m.To, m.Node, m.Reason; r.State.Ended() {
			r.EndedAt = t.now
			t.endRun(r, "")
		} else {
			t.storeRun(r)
		}
	}
	for i := range c.Ticks {
		t.tick(&c.Ticks[i])
	}
	for _, r := range c.Builds {
		if _, ok := t.mayAdd(&r); ok && t.WantsBuild(&r) && len(t.activeLike(&r)) == 0 {
			t.addRun(r)
		}
	}
	return nil, nil
}

// WantsBuild reports whether the revision of a build still waits for it.
func (d *data) WantsBuild(r *api.Run) bool {
	s, _ := d.services.get(r.Service)
	k, ok := d.Revision(r.Service, r.Revision)
	return ok && s.awaitsBuild(k)
}

// mayAdd returns the service of a run that is new and has its service and instance.
func (t *txn) mayAdd(r *api.Run) (*api.Service, bool) {
	_, exists := t.runs.byID.get(r.ID)
	s, err := t.serviceOfRun(r)
	return s, err == nil && !exists && r.ID != ""
}

func (t *txn) tick(k *Tick) {
	to := k.To
	if !k.From.equal(t.JobClock(to.Service, to.Job)) || to.equal(k.From) {
		return
	}
	t.runs.clocks, t.changed = t.runs.clocks.keep(&to, to.Schedule != ""), true
	for _, r := range k.Runs {
		if s, ok := t.mayAdd(&r); !ok || !Declares(s, &r) {
			continue
		}
		if active := t.activeLike(&r); len(active) > 0 {
			r = *active[0]
			r.Skipped++
			t.storeRun(r)
		} else {
			t.addRun(r)
		}
	}
}

// dropUndeclared forgets the runs of the jobs that s, which is about to be stored, no longer has.
// Their nodes end them.
func (t *txn) dropUndeclared(s *api.Service) {
	if have, ok := t.services.get(s.Name); !ok || maps.Equal(have.spec.Jobs, s.Jobs) {
		return
	}
	for r := range t.runs.of(api.Ref{Service: s.Name}) {
		if r.Kind == api.RunJob && !Declares(s, r) {
			t.runs.remove(r)
		}
	}
}
