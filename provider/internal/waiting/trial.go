package waiting

import (
	"context"
	"errors"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// InstanceTrial watches a new, healthy instance for the trial of its service, unless another
// instance has proved the bundle.
func InstanceTrial(ctx context.Context, c *client.Client, i *api.Instance) error {
	if i.Desired != api.DesiredRunning {
		return nil
	}
	return trial(ctx, c, i.Service, i.CreatedAt, func(other *api.Instance) bool { return other.ID == i.ID })
}

// FleetTrial is [InstanceTrial] for the members of a new fleet.
func FleetTrial(ctx context.Context, c *client.Client, f *api.Fleet) error {
	if f.Replicas == 0 {
		return nil
	}
	return trial(ctx, c, f.Service, f.CreatedAt, func(i *api.Instance) bool { return i.Fleet == f.Name })
}

func trial(ctx context.Context, c *client.Client, service string, created time.Time, tried func(*api.Instance) bool) error {
	err := c.AwaitTrial(ctx, service, created, tried)
	if errors.Is(err, context.DeadlineExceeded) {
		return api.Errorf(api.CodeTimeout, "the time-out ended during the trial: raise timeouts.create, or shorten the service's rollout.trial")
	}
	return err
}
