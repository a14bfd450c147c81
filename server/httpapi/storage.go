package httpapi

import (
	"cmp"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

func (s *Server) getStorage(c *call) (*api.Storage, error) {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return nil, err
	}
	if c.principal.Role != api.RoleAdmin {
		return s.getOwnStorage(c)
	}
	svc, err := serviceIn(c.view, c.ref.Service)
	if err != nil {
		return nil, err
	}
	u, err := s.cfg.Runtime.StorageUsage(c.ctx, c.ref)
	if err != nil {
		return nil, err
	}
	u.Service, u.ID = c.ref.Service, c.ref.ID
	compareQuota(c.view, &u, svc)
	return &u, nil
}

// compareQuota adds the quota of the instance or its service, and whether the data exceed it.
func compareQuota(view View, u *api.Storage, svc *api.Service) {
	if i, ok := view.Instance(api.Ref{Service: u.Service, ID: u.ID}); ok {
		svc = i.Settings.Over(svc)
	}
	u.Quota, u.Persist = svc.StorageQuota, svc.Persist()
	u.Over = u.Quota > 0 && u.Used > u.Quota
}

func (s *Server) listStorage(c *call) (list[api.Storage], error) {
	if c.principal.Role != api.RoleAdmin {
		return s.listOwnStorage(c)
	}
	all, err := s.cfg.Storage.Usages(c.ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b api.Storage) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
	})
	return func(yield func(api.Storage) bool) {
		for _, u := range all {
			svc, ok := c.view.Service(u.Service)
			if !ok {
				continue // removed meanwhile
			}
			if compareQuota(c.view, &u, svc); !yield(u) {
				return
			}
		}
	}, nil
}

func (s *Server) listLeftovers(c *call) (list[api.Leftover], error) {
	all, err := s.cfg.Storage.Leftovers(c.ctx)
	return list[api.Leftover](slices.Values(all)), err
}

func (s *Server) removeLeftovers(c *call, req *api.StorageGC) (list[api.Leftover], error) {
	all, err := s.cfg.Storage.RemoveLeftovers(c.ctx, req.Leftovers)
	return list[api.Leftover](slices.Values(all)), err
}

// adoptData answers once the instance has the data.
func (s *Server) adoptData(c *call, req *api.DataAdoption) (*api.Instance, error) {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return nil, err
	}
	n, err := nodeIn(c.view, req.Node)
	if err != nil {
		return nil, err
	}
	if !n.Reachable() {
		return nil, api.Errorf(api.CodeUnavailable, "adopt data of %s: node %s, which has them, is %s", c.ref, n.Name, n.Status)
	}
	if err := s.cfg.Storage.AdoptData(c.ctx, c.ref, api.DataAdoption{Node: n.ID, Path: req.Path}); err != nil {
		return nil, err
	}
	c.view = s.cfg.Cluster.View()
	return s.getInstance(c)
}

// removeData removes the data of an instance that was removed. Missing is the error if there are
// none.
func (s *Server) removeData(c *call, missing error) error {
	removed, err := s.cfg.Storage.RemoveData(c.ctx, c.ref)
	if err == nil && len(removed) == 0 {
		return missing
	}
	return err
}

// dataReachable returns an error if the data of an instance can't be removed now.
func dataReachable(view View, i *api.Instance) error {
	svc, _ := view.Service(i.Service)
	if n, ok := view.Node(i.DataAt()); ok && !n.Reachable() && svc != nil && i.HasData(svc) {
		return api.Errorf(api.CodeUnavailable, "remove data of %s: node %s, which has them, is %s: start it again, or remove the instance alone", i.Ref(), n.Name, n.Status)
	}
	return nil
}

func (s *Server) listSnapshots(c *call) (list[api.DataSnapshot], error) {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return nil, err
	}
	all, err := s.cfg.Storage.Snapshots(c.ctx, c.ref)
	return list[api.DataSnapshot](slices.Values(all)), err
}

func (s *Server) createSnapshot(c *call, req *api.DataSnapshotRequest) (*api.DataSnapshot, error) {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return nil, err
	}
	made, err := s.cfg.Storage.CreateSnapshot(c.ctx, c.ref, req.Name)
	return &made, err
}

func (s *Server) restoreData(c *call) error {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return err
	}
	return s.cfg.Storage.RestoreData(c.ctx, c.ref, c.name)
}

func (s *Server) deleteSnapshot(c *call) error {
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return err
	}
	return s.cfg.Storage.RemoveSnapshot(c.ctx, c.ref, c.name)
}
