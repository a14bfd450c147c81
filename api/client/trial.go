package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// AwaitTrial watches new, healthy instances for the trial of their service, and fails if one of them
// does. The cluster promotes a revision untried while it has no instances. AwaitTrial returns at once
// for a service without a bundle, or if another instance had passed a trial when these were created.
func (c *Client) AwaitTrial(ctx context.Context, service string, created time.Time, tried func(*api.Instance) bool) error {
	s, err := c.Service(ctx, service)
	if err != nil || !s.HasBundle() {
		return err
	}
	length := *s.RolloutRules.WithDefaults().Trial
	watch, cancel := context.WithTimeout(ctx, time.Duration(length))
	defer cancel()
	judge := func(all ...*api.Instance) error {
		for _, i := range all {
			if i != nil && tried(i) && failsTrial(i) {
				return api.Errorf(api.CodeFailed, "%s started, but did not stay healthy for %s: %s. 'ten logs %[1]s' has what it said", i.Ref(), length, i.Observed.Reason)
			}
		}
		return nil
	}
	err = c.Follow(watch, func(ref api.Ref) bool { return ref.Service == service },
		func(context.Context) (bool, error) { // the end of the trial must not cut the read short
			all, err := c.Instances(ctx, InstanceQuery{Service: service})
			if err != nil {
				return false, err
			}
			proves := func(i *api.Instance) bool { return workedAt(i, created.Add(-time.Duration(length))) }
			return slices.ContainsFunc(all, proves), judge(all...)
		},
		func(e api.Event) (bool, error) { return false, judge(e.Instance) })
	if errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	return err
}

func failsTrial(i *api.Instance) bool {
	return i.Observed != nil && slices.Contains([]api.State{api.StateBackoff, api.StateUnhealthy, api.StateFailed}, i.Observed.State)
}

// workedAt reports whether an instance has been healthy, or asleep for want of requests, since then.
func workedAt(i *api.Instance, then time.Time) bool {
	o := i.Observed
	return o != nil && i.Desired == api.DesiredRunning && !o.Since.After(then) && (o.State == api.StateAsleep || o.State.Serving() && o.Healthy)
}
