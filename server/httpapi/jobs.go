package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Jobs is the cluster's jobs and runs. Its reads are at least as new as any view taken before.
type Jobs interface {
	Jobs(service string) []*api.JobStatus // "" = all
	Runs(q api.RunQuery) []*api.Run
	Run(ctx context.Context, id string) (*api.Run, error)
	StartRun(ctx context.Context, req api.RunRequest) (*api.Run, error)
	CancelRun(ctx context.Context, id string) (*api.Run, error)
	// RunOutput returns the output from an offset on. It waits up to wait for some, or for the run's end.
	RunOutput(ctx context.Context, id string, offset int64, wait time.Duration) (*api.RunOutput, error)
}

// outputWait is short, so that a waiting reader needs no seat and holds up no shutdown.
const outputWait = time.Second

func jobTable() []endpoint {
	service := param{name: "service", kind: kindName, about: "only of this service"}
	runs := append(blockParams(), service,
		param{name: "instance", kind: kindName, about: "only of instances with this id"},
		param{name: "job", kind: kindName, about: "only of this job"},
		param{name: "kind", kind: kindEnum, enum: []string{string(api.RunBuild), string(api.RunCommand), string(api.RunJob)}, about: "only of this kind"},
		param{name: "failed", kind: kindBool, about: "only those that have failed or are lost"},
		param{name: "limit", kind: kindUint, max: 10_000, about: "the newest that many; default 100"},
	)
	output := []param{
		{name: "offset", kind: kindUint, max: 1 << 30, about: "next of the answer before"},
		{name: "follow", kind: kindBool, about: "wait up to a second for more output"},
	}
	return []endpoint{
		{"GET", "/api/jobs", admin, "listJobs", "The jobs of services, with their next time and last run", append(blockParams(), service), read((*Server).listJobs)},
		{"GET", "/api/runs", admin, "listRuns", "Runs of jobs, commands and builds, newest first", runs, read((*Server).listRuns)},
		{"POST", "/api/runs", admin, "startRun", "Run a job or a command once", nil, accepted(write((*Server).startRun))},
		{"GET", "/api/runs/{id}", admin, "getRun", "One run", blockParams(), read((*Server).getRun)},
		{"GET", "/api/runs/{id}/output", admin, "getRunOutput", "A part of what a run has printed", output, read((*Server).runOutput)},
		{"POST", "/api/runs/{id}/cancel", admin, "cancelRun", "Have a run ended", nil, accepted(read((*Server).cancelRun))},
	}
}

// serviceFilter returns ?service, which must exist if it is given.
func serviceFilter(c *call) (name string, err error) {
	if name = c.args.text("service"); name != "" {
		_, err = serviceIn(c.view, name)
	}
	return name, err
}

func (s *Server) listJobs(c *call) (list[*api.JobStatus], error) {
	service, err := serviceFilter(c)
	return list[*api.JobStatus](slices.Values(s.cfg.Jobs.Jobs(service))), err
}

func (s *Server) listRuns(c *call) (list[*api.Run], error) {
	service, err := serviceFilter(c)
	return list[*api.Run](slices.Values(s.cfg.Jobs.Runs(api.RunQuery{
		Service: service, Instance: c.args.text("instance"), Job: c.args.text("job"),
		Kind: api.RunKind(c.args.text("kind")), Failed: c.args.flag("failed"), Limit: int(c.args.uint("limit")),
	}))), err
}

// startRun leaves the arguments out of the audit log, because they may hold secrets.
func (s *Server) startRun(c *call, req *api.RunRequest) (*api.Run, error) {
	r, err := s.cfg.Jobs.StartRun(c.ctx, *req)
	if err != nil {
		return nil, err
	}
	c.object, c.details = r.Target(), []any{"run", r.ID, "job", r.Job}
	if len(r.Command) > 0 {
		c.details = []any{"run", r.ID, "program", clipTo(r.Command[0], maxObject)}
	}
	return r, nil
}

func (s *Server) getRun(c *call) (*api.Run, error) { return s.cfg.Jobs.Run(c.ctx, c.name) }

func (s *Server) cancelRun(c *call) (*api.Run, error) { return s.cfg.Jobs.CancelRun(c.ctx, c.name) }

func (s *Server) runOutput(c *call) (*api.RunOutput, error) {
	var wait time.Duration
	if c.args.flag("follow") {
		wait = outputWait
	}
	return s.cfg.Jobs.RunOutput(c.ctx, c.name, int64(c.args.uint("offset")), wait)
}

// noJobs is the Jobs of a server that runs none.
type noJobs struct{}

var errNoJobs = &api.Error{Code: api.CodeConflict, Message: "this server runs no jobs"}

func (noJobs) Jobs(string) []*api.JobStatus                               { return nil }
func (noJobs) Runs(api.RunQuery) []*api.Run                               { return nil }
func (noJobs) Run(context.Context, string) (*api.Run, error)              { return nil, errNoJobs }
func (noJobs) StartRun(context.Context, api.RunRequest) (*api.Run, error) { return nil, errNoJobs }
func (noJobs) CancelRun(context.Context, string) (*api.Run, error)        { return nil, errNoJobs }

func (noJobs) RunOutput(context.Context, string, int64, time.Duration) (*api.RunOutput, error) {
	return nil, errNoJobs
}
