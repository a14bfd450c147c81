package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// ChangeSettings changes some of an instance's own variables and limits, and returns the instance
// as stored. It does not wait for the restart; [Client.WaitSettings] does.
func (c *Client) ChangeSettings(ctx context.Context, ref api.Ref, change api.SettingsChange) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPatch, path: instancePath(ref, "/settings"), body: change, again: true})
}

// WaitSettings returns once an instance is healthy with its present settings, or rests and gets them
// at its next start. Its error has CodeFailed if the program fails with them.
func (c *Client) WaitSettings(ctx context.Context, ref api.Ref) (*api.Instance, error) {
	return c.WaitInstance(ctx, ref, func(i *api.Instance) (bool, error) {
		switch state := i.State(); {
		case state == api.StateAsleep || state == api.StateStopped:
			return true, nil
		case !i.SettingsObserved():
			return false, nil
		case state == api.StateFailed:
			return false, api.Errorf(api.CodeFailed, "%s has failed with its new settings: %s", ref, i.Observed.Reason)
		default:
			return i.Accepts() && i.Observed.Healthy, nil
		}
	})
}
