package state

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// goldenScriptRuns has the commands of runs. Package jobs tests their rules, with the planner.
func goldenScriptRuns(d *driven) {
	clock := JobClock{Service: "web", Job: "report", Schedule: "@daily", TimeZone: "Europe/Berlin", Next: at(100), After: "a"}
	due := api.Run{ID: "due", Kind: api.RunJob, Service: "web", Instance: "a", Job: "report", Due: at(100), Timeout: api.Seconds(5), Node: "n1"}
	for _, c := range []Command{
		describing(5)("n1"), describing(5)("n2"),
		putService(testService("web", func(s *api.Service) {
			s.Jobs = map[string]api.Job{"report": {Command: "./report", Schedule: clock.Schedule, TimeZone: clock.TimeZone}}
		})),
		putInstance(testInstance("web", "a")),
		place(Placement{Ref: ref("web", "a"), Node: "n1", Generation: 1}),
		{StartRun: &StartRun{Request: api.RunRequest{ID: "once", Service: "web", Command: []string{"ls", "-l"}}, Timeout: api.Seconds(60)}},
		{PlanRuns: &PlanRuns{
			Ticks: []Tick{{From: JobClock{Service: "web", Job: "report"}, To: clock, Runs: []api.Run{due}}},
			Moves: []RunMove{{ID: "once", From: api.RunPending, To: api.RunPending, Node: "n2"}},
		}},
		{ReportRun: &ReportRun{ID: "once", Node: "n2", StartedAt: at(7), State: api.RunRunning}},
		{CancelRun: &CancelRun{ID: "once"}},
		{ReportRun: &ReportRun{ID: "due", Node: "n1", StartedAt: at(9), State: api.RunRunning}},
		{ReportRun: &ReportRun{ID: "due", Node: "n1", StartedAt: at(9), EndedAt: at(10), State: api.RunFailed, ExitCode: ptr(3), Reason: "exit code 3"}},
	} {
		d.must(c)
	}
}

func TestDataOfARunMoveBeforeAnyReport(t *testing.T) {
	d := drive(t)
	goldenScriptRuns(d)
	d.must(place(Placement{Ref: ref("web", "a"), Node: "n2", Generation: 2}))
	if i, _ := d.View().Instance(ref("web", "a")); i.DataAt() != "n1" {
		t.Errorf("the data are said to be on %q", i.DataAt())
	}
}
