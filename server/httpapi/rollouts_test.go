package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// The fake answers with the service and its secrets. Package servertest tests real deploys.

func (c *fakeCluster) ChangeService(_ context.Context, name string, _ api.ServiceChange, _ string) (*api.Service, error) {
	return serviceIn(c.View(), name)
}

func (c *fakeCluster) SteerRollout(_ context.Context, name string, _ api.RolloutAction, _ string) (*api.Service, error) {
	return serviceIn(c.View(), name)
}

func (c *fakeCluster) Rollback(_ context.Context, name string, _ uint64, _ string) (*api.Service, error) {
	return serviceIn(c.View(), name)
}

func (c *fakeCluster) DeployOne(_ context.Context, ref api.Ref, _ string, _ uint64) (*api.Service, error) {
	s, err := serviceIn(c.View(), ref.Service)
	if err == nil {
		c.report(ref, api.Observed{State: api.StateRunning, Healthy: true, ServiceRevision: s.Revision})
	}
	return s, err
}

func (c *fakeCluster) History(name string) (*api.History, bool) {
	s, ok := c.View().Service(name)
	return &api.History{Service: s, Revisions: []api.Revision{}, Entries: []api.HistoryEntry{}}, ok
}
