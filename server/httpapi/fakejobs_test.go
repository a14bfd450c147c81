package httpapi

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// fakeJobs has every run that is asked for. The tests of e2e have real ones.
type fakeJobs struct{ noJobs }

func (fakeJobs) Run(_ context.Context, id string) (*api.Run, error) {
	return &api.Run{ID: id, Kind: api.RunJob, Service: "notes", State: api.RunPending}, nil
}

func (f fakeJobs) CancelRun(ctx context.Context, id string) (*api.Run, error) { return f.Run(ctx, id) }

func (f fakeJobs) StartRun(ctx context.Context, _ api.RunRequest) (*api.Run, error) {
	return f.Run(ctx, "new")
}

func (f fakeJobs) RunOutput(ctx context.Context, id string, _ int64, _ time.Duration) (*api.RunOutput, error) {
	r, err := f.Run(ctx, id)
	return &api.RunOutput{Run: *r}, err
}
