// Package jobs decides when and where jobs, commands and builds run. [Plan] is pure: a view and a
// time go in, a command comes out. [Lead] repeats it on the leader. DESIGN.md gives the reasons.
package jobs

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/cron"
)

const (
	// LostAfter is how long a node must have been unreachable before its runs count as lost. A node
	// that is cut off ends its jobs after half that time.
	LostAfter = 30 * time.Second
	// placeWithin is how long a run waits for a node. The jobs of an instance wait without a limit.
	placeWithin  = time.Minute
	buildTimeout = api.Duration(30 * time.Minute)
	// batchSize bounds the runs that one command adds, and those that it moves.
	batchSize = 250
)

type planner struct {
	*state.View
	now  time.Time
	away map[string]time.Time
	out  state.PlanRuns
	room int // for new runs
}

// Plan returns the next decisions; nil if there are none. Away says since when this leader has seen
// each unreachable node so.
func Plan(v *state.View, now time.Time, away map[string]time.Time) *state.PlanRuns {
	p := planner{View: v, now: now, away: away, room: batchSize}
	building := map[string]bool{}
	for r := range v.ActiveRuns() {
		if r.Kind == api.RunBuild {
			building[r.Service] = true
		}
		if len(p.out.Moves) == batchSize {
			continue
		}
		if to, node, why := p.review(r); to != r.State || node != r.Node || why != r.Reason {
			p.out.Moves = append(p.out.Moves, state.RunMove{ID: r.ID, From: r.State, To: to, Node: node, Reason: why})
		}
	}
	for s := range v.Unbuilt() {
		if !building[s.Name] {
			building[s.Name] = true
			build := api.Run{Kind: api.RunBuild, Service: s.Name, Revision: s.Program(), Pulls: s.Image != "", Timeout: buildTimeout}
			p.out.Builds = append(p.out.Builds, p.newRun(build))
		}
	}
	for s := range v.Services() {
		for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
			p.tick(v.JobClock(s.Name, name), s.Jobs[name])
		}
	}
	for c := range v.JobClocks() {
		if s, ok := v.Service(c.Service); !ok || s.Jobs[c.Job].Schedule == "" {
			p.out.Ticks = append(p.out.Ticks, state.Tick{From: *c, To: state.JobClock{Service: c.Service, Job: c.Job}})
		}
	}
	if len(p.out.Moves)+len(p.out.Builds)+len(p.out.Ticks) == 0 {
		return nil
	}
	return &p.out
}

// tick sets the clock of a new schedule, or adds the runs of a time that has come. The next time
// counts from now, so any number of missed times make one run.
func (p *planner) tick(c state.JobClock, j api.Job) {
	known := c.Schedule == j.Schedule && c.TimeZone == j.TimeZone
	if j.Schedule == "" || known && (c.Next.IsZero() || p.now.Before(c.Next) || p.room == 0) {
		return
	}
	times, err := cron.Parse(j.Schedule, j.TimeZone)
	if err != nil {
		return // only another server's zone database has the zone; 'ten jobs' shows no next time
	}
	k := state.Tick{From: c, To: state.JobClock{Service: c.Service, Job: c.Job, Schedule: j.Schedule, TimeZone: j.TimeZone, Next: times.Next(p.now)}}
	if known {
		ids, more := p.targets(c, j)
		if more {
			k.To.Next, k.To.After = c.Next, ids[len(ids)-1]
		}
		for _, id := range ids {
			k.Runs = append(k.Runs, p.newRun(api.Run{
				Kind: api.RunJob, Service: c.Service, Instance: id, Job: c.Job, Due: c.Next, Timeout: cmp.Or(j.Timeout, api.DefaultRunTimeout),
			}))
		}
		p.room -= len(ids)
	}
	p.out.Ticks = append(p.out.Ticks, k)
}

// targets returns the next instances that get a run of a job; "" stands for the service.
func (p *planner) targets(c state.JobClock, j api.Job) (ids []string, more bool) {
	if j.Per == api.PerService {
		return []string{""}, false
	}
	for i := range p.Instances(c.Service) {
		if i.ID <= c.After || i.Desired == api.DesiredStopped || i.RetiredAt != nil || i.IsSpare() {
			continue
		}
		if len(ids) == p.room {
			return ids, true
		}
		ids = append(ids, i.ID)
	}
	return ids, false
}

// newRun names and places a run.
func (p *planner) newRun(r api.Run) api.Run {
	sum := sha256.Sum256(fmt.Appendln(nil, p.Index(), p.now.UnixNano(), r.Target(), r.Job))
	r.ID = strings.ToLower(base32.StdEncoding.EncodeToString(sum[:])[:12])
	r.Node, r.Reason = p.place(&r)
	return r
}

// review returns what is to become of an active run.
func (p *planner) review(r *api.Run) (_ api.RunState, node, why string) {
	if r.Kind == api.RunBuild && !p.WantsBuild(r) {
		return api.RunCanceled, r.Node, "its revision is no longer being rolled out"
	}
	if r.State == api.RunRunning {
		// A build changes nothing outside itself, so another node may repeat it at once.
		if since, away := p.away[r.Node]; away && (r.Kind == api.RunBuild || p.now.Sub(since) >= LostAfter) {
			return api.RunLost, r.Node, p.absence(r.Node)
		}
		return r.State, r.Node, r.Reason
	}
	node, why = p.place(r)
	patient := r.Kind == api.RunJob && r.Instance != ""
	switch {
	case node == "" && !patient && p.now.Sub(r.CreatedAt) >= placeWithin:
		return api.RunFailed, "", "it did not start: " + why
	case node != "" && node == r.Node:
		why = r.Reason // the node's own
	}
	return r.State, node, why
}

// absence says why a node takes no runs; "" if it does.
func (p *planner) absence(id string) string {
	switch n, ok := p.Node(id); {
	case !ok:
		return "its server was removed"
	case n.Status == api.NodeLeft:
		return "server " + n.Name + " has left"
	case !n.Reachable():
		return "server " + n.Name + " is down"
	case n.Behind != "":
		return "server " + n.Name + " is behind"
	}
	return ""
}

// place returns the node of a pending run, or why it has none.
func (p *planner) place(r *api.Run) (node, why string) {
	i, ok := p.Instance(r.Ref())
	svc, known := p.ServiceOf(cmp.Or(i, &api.Instance{Service: r.Service}))
	switch {
	case known && svc.Unbuilt() && r.Kind != api.RunBuild && svc.Image != "":
		return "", "the image of service " + r.Service + " has not been pulled"
	case known && svc.Unbuilt() && r.Kind != api.RunBuild:
		return "", "service " + r.Service + " has not been built"
	case !ok && p.absence(r.Node) == "":
		return r.Node, ""
	case !ok:
		return p.placeAlone(r)
	case i.Node == "":
		return "", "its instance is on no server"
	case p.absence(i.Node) != "":
		return "", p.absence(i.Node)
	case i.DataAt() != i.Node && i.DataNode != api.DataNone:
		return "", "its instance's data are moving to another server"
	}
	return i.Node, ""
}

// placeAlone chooses the node that a new instance would get. If the service's own instances have
// taken all ports or all room, the run goes beside one of them: a full cluster must still build.
func (p *planner) placeAlone(r *api.Run) (node, why string) {
	probe := &api.Instance{Service: r.Service, ID: r.ID}
	res, err := schedule.Explain(p.View, p.now, nil, api.PlanRequest{Instances: []*api.Instance{probe}})
	if err != nil {
		return "", err.Error()
	}
	for _, d := range res.Changes {
		if d.Ref != probe.Ref() {
			continue
		}
		if p.absence(d.Node) == "" {
			return d.Node, ""
		}
		why = "no server can take it: " + d.Exclusions()
	}
	for i := range p.Instances(r.Service) {
		if p.absence(i.Node) == "" {
			return i.Node, ""
		}
	}
	return "", why
}

// Command returns the line that the run of a job executes. The revision whose files the run gets has that
// line. If the job is newer than those files, the newest revision has it.
func Command(v *state.View, r *api.Run) string {
	newest, ok := v.Service(r.Service)
	if !ok {
		return ""
	}
	i, _ := v.Instance(r.Ref())
	own, _ := v.ServiceOf(cmp.Or(i, &api.Instance{Service: r.Service}))
	return cmp.Or(own.Jobs[r.Job].Command, newest.Jobs[r.Job].Command)
}
