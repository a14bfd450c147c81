package httpapi

import (
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// A measurement may walk a whole directory, so tenants get only a few at once.
const (
	measuresAtOnce = 8
	measureWait    = 10 * time.Second
)

// ownStorage measures a tenant's instance of a service, or for "" of all. It measures nobody else's.
// The answer leaves out paths, servers, replicas and backups, which are the operator's business.
func (s *Server) ownStorage(c *call, service string) ([]api.Storage, error) {
	leave, err := s.measures.take(c.ctx, c.principal, measureWait)
	if err != nil {
		return nil, err
	}
	defer leave()
	var out []api.Storage
	for i := range c.view.Instances(service) {
		if !c.principal.Sees(i.ID) {
			continue
		}
		svc, err := serviceIn(c.view, i.Service)
		if err != nil {
			return nil, err
		}
		u, err := s.cfg.Runtime.StorageUsage(c.ctx, i.Ref())
		own := api.Storage{Service: i.Service, ID: i.ID, Used: u.Used, Enforced: u.Enforced, Unmeasured: u.Unmeasured || err != nil}
		compareQuota(c.view, &own, svc)
		out = append(out, own)
	}
	return out, c.ctx.Err()
}

func (s *Server) listOwnStorage(c *call) (list[api.Storage], error) {
	own, err := s.ownStorage(c, "")
	return list[api.Storage](slices.Values(own)), err
}

// getOwnStorage is for an instance that is in the call's view, and the tenant's.
func (s *Server) getOwnStorage(c *call) (*api.Storage, error) {
	own, err := s.ownStorage(c, c.ref.Service)
	if err != nil {
		return nil, err
	}
	if len(own) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "no such instance")
	}
	return &own[0], nil
}
