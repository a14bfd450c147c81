package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Jobs lists the jobs of a service, or of all with "".
func (c *Client) Jobs(ctx context.Context, service string) ([]*api.JobStatus, error) {
	return list[api.JobStatus](ctx, c, read("/api/jobs", "service", service))
}

// Runs lists runs, the newest first.
func (c *Client) Runs(ctx context.Context, q api.RunQuery) ([]*api.Run, error) {
	return list[api.Run](ctx, c, read("/api/runs", "service", q.Service, "instance", q.Instance, "job", q.Job,
		"kind", string(q.Kind), "failed", strconv.FormatBool(q.Failed), "limit", strconv.Itoa(q.Limit)))
}

func runPath(id, rest string) string { return "/api/runs/" + url.PathEscape(id) + rest }

// Run returns a run.
func (c *Client) Run(ctx context.Context, id string) (*api.Run, error) {
	return call[api.Run](ctx, c, read(runPath(id, "")))
}

// StartRun has the cluster run a job or a command once. It does not wait for the start.
func (c *Client) StartRun(ctx context.Context, req api.RunRequest) (*api.Run, error) {
	if req.ID == "" { // makes the request safe to repeat
		req.ID = strings.ToLower(rand.Text()[:12])
	}
	return call[api.Run](ctx, c, request{method: http.MethodPost, path: "/api/runs", body: req, again: true})
}

// CancelRun has a run ended. It does not wait for the end.
func (c *Client) CancelRun(ctx context.Context, id string) (*api.Run, error) {
	return call[api.Run](ctx, c, request{method: http.MethodPost, path: runPath(id, "/cancel"), again: true})
}

const (
	// runPatience is how long the follower of a run waits for any server to answer.
	runPatience = time.Minute
	runPause    = 100 * time.Millisecond
)

// patiently repeats a read while no server can answer it, for runPatience at most.
func patiently[T any](ctx context.Context, c *Client, get func() (T, error)) (T, error) {
	for began := time.Now(); ; {
		out, err := get()
		if err == nil || !temporary(err) || !c.answered.Load() || time.Since(began) > runPatience {
			return out, err
		}
		if err := c.sleep(ctx, runPause); err != nil {
			return out, err
		}
	}
}

// ReadRun calls each with the parts of a run's output, and returns the run as the last part had it.
// With follow it goes on until the run has ended, and parts may be empty.
func (c *Client) ReadRun(ctx context.Context, id string, follow bool, each func(*api.RunOutput) error) (*api.Run, error) {
	for offset := int64(0); ; {
		r := read(runPath(id, "/output"), "offset", strconv.FormatInt(offset, 10), "follow", strconv.FormatBool(follow))
		part, err := patiently(ctx, c, func() (*api.RunOutput, error) { return call[api.RunOutput](ctx, c, r) })
		if err != nil {
			return nil, err
		}
		if err := each(part); err != nil || part.Done || !follow && len(part.Pieces) == 0 {
			return &part.Run, err
		}
		offset = part.Next
	}
}

// FollowBuild copies to w what the build of a revision prints; see [api.Service.Program]. It goes on
// when another server takes the build over. It returns when the service no longer waits for that
// build. The rollout tells the outcome.
func (c *Client) FollowBuild(ctx context.Context, service string, revision uint64, w io.Writer) error {
	shown := map[string]bool{}
	for {
		s, err := patiently(ctx, c, func() (*api.Service, error) { return c.Service(ctx, service) })
		if err != nil || s.Build == "" && s.Image == "" && s.Program() == revision {
			return err
		}
		builds, err := patiently(ctx, c, func() ([]*api.Run, error) { return c.Runs(ctx, api.RunQuery{Service: service, Kind: api.RunBuild}) })
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(builds, func(r *api.Run) bool { return r.Revision == revision }); i >= 0 && !shown[builds[i].ID] {
			shown[builds[i].ID] = true
			if _, err := c.ReadRun(ctx, builds[i].ID, true, func(part *api.RunOutput) error { return copyBuild(w, part) }); err != nil {
				return err
			}
			continue
		}
		if r := s.Rollout; s.Program() != revision || !s.Unbuilt() || r == nil || r.State == api.RolloutHalted {
			return nil
		}
		if err := c.sleep(ctx, runPause); err != nil {
			return err
		}
	}
}

func copyBuild(w io.Writer, part *api.RunOutput) (err error) {
	for _, p := range part.Pieces {
		if _, err := w.Write(p.Data); err != nil {
			return err
		}
	}
	if part.Done && part.Run.State == api.RunLost {
		_, err = fmt.Fprintf(w, "[ten: this %s is lost: %s]\n", part.Run.Noun(), part.Run.Reason)
	}
	return err
}
