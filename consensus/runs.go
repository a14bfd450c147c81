package consensus

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/cron"
)

// StartRun adds a run, and returns it as stored.
func (n *Node) StartRun(ctx context.Context, req api.RunRequest) (*api.Run, error) {
	if err := req.Validate(); err != nil {
		return nil, err
	}
	if req.ID == "" {
		req.ID = strings.ToLower(rand.Text()[:12])
	}
	return stored[*api.Run](n.submit(ctx, &state.Command{StartRun: &state.StartRun{Request: req, Timeout: api.DefaultRunTimeout}}))
}

// CancelRun asks for the end of a run. A run that has ended stays as it is.
func (n *Node) CancelRun(ctx context.Context, id string) (*api.Run, error) {
	return stored[*api.Run](n.submit(ctx, &state.Command{CancelRun: &state.CancelRun{ID: id}}))
}

// ReportRun tells the cluster where a run of this node stands, and returns it as stored; see
// [state.ReportRun].
func (n *Node) ReportRun(ctx context.Context, r *api.Run, built string) (*api.Run, error) {
	return stored[*api.Run](n.submit(WithActor(ctx, Actor{Node: n.ID()}), &state.Command{ReportRun: &state.ReportRun{
		ID: r.ID, Node: n.ID(), StartedAt: r.StartedAt, EndedAt: r.EndedAt, State: r.State, ExitCode: r.ExitCode, Reason: r.Reason, Built: built,
	}}))
}

// PlanRuns stores what the leader has decided about runs.
func (n *Node) PlanRuns(ctx context.Context, plan *state.PlanRuns) error {
	return errorOf(n.propose(ctx, &state.Command{PlanRuns: plan}))
}

// validateService also checks the schedules, which package api can't.
func validateService(s *api.Service) error {
	if err := s.Validate(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
		j := s.Jobs[name]
		_, err := cron.Parse(j.Schedule, j.TimeZone)
		if e, ok := errors.AsType[*cron.Error](err); ok && j.Schedule != "" {
			return api.FieldErrors{{Field: "jobs." + name + "." + e.Field, Got: e.Got, Want: e.Want}}
		}
	}
	return nil
}
