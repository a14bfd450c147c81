package httpapi

import (
	"context"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// Deployer changes what the programs of a service are started from. A call with the key of an
// earlier one has no effect. The services that it returns have their secrets.
type Deployer interface {
	ChangeService(ctx context.Context, name string, change api.ServiceChange, key string) (*api.Service, error)
	SteerRollout(ctx context.Context, name string, action api.RolloutAction, key string) (*api.Service, error)
	Rollback(ctx context.Context, name string, revision uint64, key string) (*api.Service, error)
	// DeployOne gives an instance a bundle of its own, and returns that revision. If the revision is
	// unbuilt, it only starts the build. Without a bundle, an instance that has its own gets the
	// named revision, or the promoted one for 0.
	DeployOne(ctx context.Context, ref api.Ref, bundle string, revision uint64) (*api.Service, error)
	History(name string) (*api.History, bool)
}

// rolloutTable is deploys, rollouts and their history.
func rolloutTable() []endpoint {
	key := []param{{name: keyHeader, in: inHeader, kind: kindKey, about: "a request that is made again under the same key has no further effect"}}
	return []endpoint{
		{"POST", "/api/services/{name}/deploy", admin, "changeService", "Change a service's bundle or variables; answers when the rollout has begun", key, write((*Server).changeService)},
		{"POST", "/api/services/{name}/rollout", admin, "steerRollout", "Pause, resume, promote or abort a rollout", key, write((*Server).steerRollout)},
		{"POST", "/api/services/{name}/rollback", admin, "rollback", "Bring an earlier revision back, without trials", key, optional(write((*Server).rollback))},
		{"GET", "/api/services/{name}/history", admin, "getHistory", "The kept revisions, and a timeline of revisions and decisions", blockParams(), read((*Server).getHistory)},
		{"POST", "/api/instances/{instance}/deploy", admin, "deployInstance", "Start one instance on a bundle of its own; answers once it is healthy and has its weight", nil, write((*Server).deployInstance)},
	}
}

// deployer returns the cluster's Deployer. [Cluster] is a released interface and can't demand one.
func (s *Server) deployer() (Deployer, error) {
	if d, ok := s.cfg.Cluster.(Deployer); ok {
		return d, nil
	}
	return nil, api.Errorf(api.CodeConflict, "this server keeps no revisions")
}

func (s *Server) changeService(c *call, change *api.ServiceChange) (*api.Service, error) {
	d, err := s.deployer()
	if err != nil {
		return nil, err
	}
	if change.Service == nil {
		_, err = serviceIn(c.view, c.name)
	} else {
		err = s.completeDeclared(c, change)
	}
	if err != nil {
		return nil, err
	}
	return redacted(d.ChangeService(c.ctx, c.name, *change, c.args.createKey()))
}

// completeDeclared prepares the service of a change. A secret variable that it names without a
// value gets the value of the change, else the stored one.
func (s *Server) completeDeclared(c *call, change *api.ServiceChange) error {
	svc := change.Service
	if err := fillFromPath("service.name", &svc.Name, c.name); err != nil {
		return err
	}
	svc.Source, svc.SourceNode, svc.CreateKey = api.SourceAPI, "", ""
	svc.KeepSecrets(&api.Service{Env: change.Env})
	view, err := s.cfg.Consistent(c.ctx)
	if err != nil {
		return err
	}
	if cur, ok := view.Service(c.name); ok {
		svc.KeepSecrets(cur)
	}
	return nil
}

// deployerOf returns the Deployer if the named service exists.
func (s *Server) deployerOf(c *call, service string) (Deployer, error) {
	if _, err := serviceIn(c.view, service); err != nil {
		return nil, err
	}
	return s.deployer()
}

func (s *Server) steerRollout(c *call, req *api.RolloutRequest) (*api.Service, error) {
	if err := req.Validate(); err != nil {
		return nil, err
	}
	d, err := s.deployerOf(c, c.name)
	if err != nil {
		return nil, err
	}
	c.object = c.name + " " + string(req.Action)
	return redacted(d.SteerRollout(c.ctx, c.name, req.Action, c.args.createKey()))
}

func (s *Server) rollback(c *call, req *api.RollbackRequest) (*api.Service, error) {
	d, err := s.deployerOf(c, c.name)
	if err != nil {
		return nil, err
	}
	return redacted(d.Rollback(c.ctx, c.name, req.Revision, c.args.createKey()))
}

func (s *Server) getHistory(c *call) (*api.History, error) {
	d, err := s.deployerOf(c, c.name)
	if err != nil {
		return nil, err
	}
	h, ok := d.History(c.name)
	if !ok {
		return nil, notFound("service", c.name, nil)
	}
	h.Service = h.Service.Redacted()
	return h, nil
}

// deployInstance is [Server.deploy] with a bundle that only this instance runs. An instance that
// existed gets its former revision back if it fails.
func (s *Server) deployInstance(c *call, req *api.InstanceDeploy) (*api.Instance, error) {
	if !api.ValidDigest(req.Bundle) {
		return nil, &api.FieldError{Field: "bundle", Got: clip(req.Bundle), Want: api.WantDigest}
	}
	if err := checkDeploy(req.Weight, req.Timeout); err != nil {
		return nil, err
	}
	d, err := s.deployerOf(c, c.ref.Service)
	if err != nil {
		return nil, err
	}
	before, existed := c.view.Instance(c.ref)
	weight := weightAfter(c.view, c.ref, req.Weight)
	svc, err := d.DeployOne(c.ctx, c.ref, req.Bundle, 0)
	for err == nil && svc.Unbuilt() {
		if err = s.awaitBuild(c.ctx, d, svc); err == nil {
			svc, err = d.DeployOne(c.ctx, c.ref, req.Bundle, 0)
		}
	}
	if err != nil {
		return nil, err
	}
	i, err := s.runVersion(c, c.ref, svc, req.Timeout, weight, func(seen uint64) bool { return seen == svc.Revision })
	if code := api.CodeOf(err); existed && (code == api.CodeFailed || code == api.CodeTimeout) && before.ServiceRevision != svc.Revision {
		if _, undo := d.DeployOne(c.ctx, c.ref, "", before.ServiceRevision); undo == nil {
			return nil, api.Errorf(code, "%w\n%s went back to the revision that it had", err, c.ref)
		}
	}
	return i, err
}

// awaitBuild returns once a revision of single instances is built.
func (s *Server) awaitBuild(ctx context.Context, d Deployer, svc *api.Service) error {
	for {
		changed := s.cfg.Cluster.View().Changed()
		h, ok := d.History(svc.Name)
		if !ok || !slices.ContainsFunc(h.Revisions, func(r api.Revision) bool { return r.Revision == svc.Program() }) {
			return api.Errorf(api.CodeConflict, "revision %d of service %s was removed meanwhile", svc.Program(), svc.Name)
		}
		for _, e := range h.Entries {
			switch {
			case e.Revision != svc.Program():
			case e.Kind == api.HistoryBuilt, e.Kind == api.HistoryPulled:
				return nil
			case e.Kind == api.HistoryHalted:
				return api.Errorf(api.CodeFailed, "%s", e.Text)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.closing.Done():
			return errClosing
		}
	}
}

// release gives an instance that has a bundle of its own the promoted revision. It returns a test
// for the revision in the instance's reports, which passes once the instance has left that bundle;
// nil if it had none.
func (s *Server) release(c *call, ref api.Ref) (left func(seen uint64) bool, err error) {
	d, deploys := s.cfg.Cluster.(Deployer)
	was, ok := c.view.Instance(ref)
	if !deploys || !ok || was.ServiceRevision == 0 {
		return nil, nil
	}
	if _, err := d.DeployOne(c.ctx, ref, "", 0); err != nil {
		return nil, err
	}
	if now, ok := s.cfg.Cluster.View().Instance(ref); !ok || now.ServiceRevision != 0 { // a rollout has named that revision
		return nil, nil
	}
	return func(seen uint64) bool { return seen != was.ServiceRevision }, nil
}
