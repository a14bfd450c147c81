package agent

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
)

// newRun returns a run that reports at once when its program stores something for the first time: if
// this node is lost after that, the instance can't go on elsewhere without its data.
func (s *supervisor) newRun(rec records.Record) *run {
	r := &run{rec: rec, began: s.agent.cfg.Now(), endView: func() {}}
	r.stored = func() {
		r.noData.Store(false)
		s.post(s.publish)
	}
	return r
}

// watchData finds out whether a run begins without data, and watches for the first ones.
func (a *Agent) watchData(r *run) {
	r.noData.Store(true) // first: it may be over as soon as it is watched
	if r.empty = a.cfg.Storage.WatchData(r.rec.Ref, r.stored); !r.empty {
		r.noData.Store(false)
	}
}

// noData reports whether an instance at rest has nothing to keep. Missing data still count while a
// replica has them. used says that a program or a command has just ended, and may have emptied the
// directory itself.
func (a *Agent) noData(ref api.Ref, used bool) bool {
	return a.cfg.Storage.NoData(ref) && (used && a.transfers.exists(dataPath(ref)) || a.cfg.CheckMissing(a.ctx, ref) == nil)
}

const reasonVanished = "started empty, because its data directory was missing"

// vanished reports whether an instance has run and stored data, and has no directory now.
func (s *supervisor) vanished() bool {
	return !s.noData && s.revision != 0 && s.m.Service.Persist() && !s.agent.transfers.exists(dataPath(s.ref))
}

// noteVanished logs a vanished directory, and remembers it for the reason of the next run.
func (s *supervisor) noteVanished() {
	if !s.startsEmpty && s.vanished() {
		s.startsEmpty = true
		s.agent.cfg.Logger.Warn("the data directory of an instance is missing; without a replica it starts empty", "instance", s.ref)
	}
}

// Survey may take 1/surveyShare of a processor.
const surveyShare = 20

// Survey tells the cluster which instances have stored nothing, where it does not know yet.
func (a *Agent) Survey(ctx context.Context) {
	for asg := range a.cfg.Specs.Assigned {
		if i := asg.Instance; i.Observed == nil || i.Observed.NoData || asg.Leaving || !asg.Service.Persist() {
			continue
		}
		began := a.cfg.Now()
		done := make(chan struct{})
		if a.post(asg.Instance.Ref(), func(s *supervisor) { s.reportNoData(); close(done) }) != nil {
			continue // moved or removed meanwhile, or ten is closing
		}
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(surveyShare * a.cfg.Now().Sub(began)):
		case <-ctx.Done():
			return
		}
	}
}

// reportNoData repeats the last observation if the data directory has been filled or emptied since.
func (s *supervisor) reportNoData() {
	last := s.observed.Load()
	if last == nil || s.instance == nil || last.Generation != s.instance.Generation || s.m.DataOn != "" {
		return
	}
	o := last.Clone()
	if s.m.Phase.atRest() {
		s.noData = !s.vanished() && s.agent.noData(s.ref, false)
		o.NoData = s.noData && !s.agent.commands.any(s.ref)
	}
	if known := s.instance.Observed; known != nil && known.NoData == o.NoData {
		return
	}
	s.observed.Store(o)
	s.agent.reports.put(api.Report{Ref: s.ref, Observed: *o, DataHere: s.saidHere})
}

// syncData takes in where the instance's data are.
func (s *supervisor) syncData(before *api.Instance) {
	from, i := s.agent.dataOn(s.instance), s.instance
	switch {
	case from == "" && s.m.DataOn != "":
		s.agent.logError("fetched data not noted", s.ref, s.agent.transfers.setKnown(s.ref))
		s.noData = s.agent.noData(s.ref, false) // it may have had to go on without
		s.handle(onDataHere, "")
	case from == "":
	case (s.run != nil || s.launched != nil) && s.agent.transfers.fetched(s.ref, i.Generation):
		s.dataHere = i.Generation // the program works on them; the cluster has not heard yet
	case from != s.m.DataOn, s.m.Phase == fetching && before != nil && before.Generation != i.Generation:
		s.noData = i.Observed != nil && i.Observed.NoData || i.DataNode == "" || i.DataNode == api.DataNone
		s.handle(onFetch, from)
	}
}
