package client

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// ChangeService changes the bundle or the variables of a service, and returns it as stored.
// [Client.FollowRollout] waits for the outcome.
func (c *Client) ChangeService(ctx context.Context, name string, change api.ServiceChange) (*api.Service, error) {
	return c.postOnce(ctx, name, "/deploy", change)
}

// SteerRollout pauses, resumes, promotes or aborts the rollout of a service.
func (c *Client) SteerRollout(ctx context.Context, name string, action api.RolloutAction) (*api.Service, error) {
	return c.postOnce(ctx, name, "/rollout", api.RolloutRequest{Action: action})
}

// Rollback brings an earlier revision of a service back; 0 takes the last one that worked.
func (c *Client) Rollback(ctx context.Context, name string, revision uint64) (*api.Service, error) {
	return c.postOnce(ctx, name, "/rollback", api.RollbackRequest{Revision: revision})
}

// postOnce sends a request under a key, so that it takes effect once however often it is repeated.
func (c *Client) postOnce(ctx context.Context, name, action string, body any) (*api.Service, error) {
	path := "/api/services/" + url.PathEscape(name) + action
	return call[api.Service](ctx, c, request{method: http.MethodPost, path: path, body: body, key: rand.Text(), again: true})
}

// DeployInstance is [Client.Deploy] with a bundle that only this instance runs.
func (c *Client) DeployInstance(ctx context.Context, ref api.Ref, d api.InstanceDeploy) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: instancePath(ref, "/deploy"), body: d, again: true, slow: true})
}

// History returns the revisions of a service, and the decisions about them.
func (c *Client) History(ctx context.Context, name string) (*api.History, error) {
	return get[api.History](ctx, c, historyPath(name))
}

func historyPath(name string) string { return "/api/services/" + url.PathEscape(name) + "/history" }

// Outcome is the end of a rollout. Its Kind is HistoryPromoted, HistoryWentBack, HistoryHalted or
// HistorySuperseded.
type Outcome struct {
	api.HistoryEntry
	Service *api.Service // as it is afterwards
	// Failure names the instances that fail afterwards, if all got their revision at once.
	Failure string
}

// Err returns nil if the revision was promoted without a Failure. Otherwise the error has CodeFailed, or
// CodeConflict if another change has superseded the revision.
func (o *Outcome) Err() error {
	switch s := o.Service; o.Kind {
	case api.HistoryPromoted:
		if o.Failure != "" {
			return api.Errorf(api.CodeFailed, "service %s is at revision %d, but %s; 'ten logs %[1]s' has what it said", s.Name, o.Revision, o.Failure)
		}
		return nil
	case api.HistoryHalted:
		return api.Errorf(api.CodeFailed, "%s", s.Halted())
	case api.HistoryWentBack:
		logs := ""
		if strings.HasPrefix(o.Text, s.Name+":") { // an instance has failed, not a build or a server
			logs = "; 'ten logs " + s.Name + "' has what it said"
		}
		if o.Failure != "" {
			logs = ", but " + o.Failure + logs
		}
		return api.Errorf(api.CodeFailed, "revision %d of service %s went back: %s. The service is at revision %d%s", o.Revision, s.Name, o.Text, s.Program(), logs)
	default:
		return api.Errorf(api.CodeConflict, "revision %d of service %s was superseded by another change: see 'ten history %[2]s'", o.Revision, s.Name)
	}
}

const (
	// rolloutPoll is how long one question about a rollout waits for a change. The next question
	// leaves a server that has lost the cluster meanwhile.
	rolloutPoll = 5 * time.Second
	// rolloutPause is the pause between two questions: every change of a busy cluster answers one.
	rolloutPause = 50 * time.Millisecond
)

// FollowRollout waits for the outcome of the change that was answered with s, through the death of
// any server. A revision has gone back once the instances run the former one again. Say, if set,
// gets each step. The error says that the outcome is unknown; see [Outcome.Err] for the outcome.
func (c *Client) FollowRollout(ctx context.Context, s *api.Service, say func(*api.Rollout)) (*Outcome, error) {
	if s.Rollout == nil {
		return &Outcome{HistoryEntry: api.HistoryEntry{Kind: api.HistoryPromoted, Revision: s.Program(), Bundle: s.Bundle}, Service: s}, nil
	}
	var said api.Rollout
	for r := read(historyPath(s.Name)); ; {
		var h api.History
		r.patient = true
		index, err := c.do(Consistent(ctx), r, &h)
		switch {
		case api.CodeOf(err) == api.CodeNotFound, err == nil && h.Service == nil:
			return nil, api.Errorf(api.CodeConflict, "service %s was removed meanwhile", s.Name)
		case err != nil:
			return nil, err
		}
		if end := outcomeOf(&h, s.Rollout); end != nil {
			return &Outcome{*end, h.Service, failureAfter(&h, end)}, nil
		}
		if now := h.Service.Rollout; say != nil && *now != said {
			said = *now
			say(now)
		}
		if err := c.sleep(ctx, rolloutPause); err != nil {
			return nil, err
		}
		r = read(r.path, "index", strconv.FormatUint(index, 10), "wait", api.Duration(rolloutPoll).String())
	}
}

// failureAfter returns what fails at the end of a rollout, or of its way back.
func failureAfter(h *api.History, end *api.HistoryEntry) string {
	for _, e := range h.Entries {
		if e.Kind == api.HistoryFailed && (e.Rollout == end.Rollout || e.Rollout == end.Index) {
			return e.Text
		}
	}
	return ""
}

// outcomeOf returns how a rollout has ended; nil while it, or its way back, goes on.
func outcomeOf(h *api.History, of *api.Rollout) *api.HistoryEntry {
	now := h.Service.Rollout
	if now != nil && now.Revision == of.Revision {
		if now.State != api.RolloutHalted {
			return nil
		}
		return &api.HistoryEntry{Kind: api.HistoryHalted, Revision: now.Program(), Rollout: now.Revision, At: now.Since, Text: now.Reason}
	}
	for _, e := range slices.Backward(h.Entries) {
		switch {
		case e.Rollout != of.Revision:
		case e.Kind == api.HistoryWentBack && now != nil && now.Revision == e.Index && now.State == api.RolloutRolling:
			return nil
		case e.Kind == api.HistoryWentBack, e.Kind == api.HistoryPromoted, e.Kind == api.HistorySuperseded:
			return &e
		}
	}
	// A restored snapshot, or many later changes, have removed its entries.
	return &api.HistoryEntry{Kind: api.HistorySuperseded, Revision: of.Program(), Rollout: of.Revision}
}
