package httpapi

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func (s *Server) listInstances(c *call) (list[*api.Instance], error) {
	service, node, live := c.args.text("service"), c.args.text("node"), c.args.flag("live")
	if service != "" && c.principal.Role == api.RoleAdmin {
		if _, err := serviceIn(c.view, service); err != nil {
			return nil, err
		}
	}
	if node != "" {
		n, err := nodeIn(c.view, node)
		switch {
		case err == nil:
			node = n.ID
		case c.principal.Role == api.RoleAdmin: // which nodes there are is not for tenants
			return nil, err
		}
	}
	return func(yield func(*api.Instance) bool) {
		for i := range c.view.Instances(service) {
			if !c.principal.Sees(i.ID) || node != "" && !isOn(i, node) {
				continue
			}
			if i = s.current(i); live && !i.State().Live() && i.Standing() != string(api.TroubleWaiting) {
				continue
			}
			if !yield(c.shown(i)) {
				return
			}
		}
	}, nil
}

// isOn reports whether an instance depends on a node: it is placed there, is still served
// there while it moves, or has its data there.
func isOn(i *api.Instance, node string) bool {
	return i.Node == node || i.Previous != nil && i.Previous.Node == node || i.DataNode == node
}

func (s *Server) getInstance(c *call) (*api.Instance, error) {
	i, err := instanceIn(c.view, c.ref)
	if err != nil {
		return nil, err
	}
	return c.shown(s.current(i)), nil
}

func (s *Server) putInstance(c *call, i *api.Instance) (*api.Instance, error) {
	if err := fillFromPath("service", &i.Service, c.ref.Service); err != nil {
		return nil, err
	}
	if err := fillFromPath("id", &i.ID, c.ref.ID); err != nil {
		return nil, err
	}
	if _, err := serviceIn(c.view, i.Service); err != nil {
		return nil, err
	}
	if err := resolvePin(c.view, i); err != nil {
		return nil, err
	}
	cur, exists := c.view.Instance(c.ref)
	i.Source, i.SourceNode = api.SourceAPI, ""
	var revision uint64
	if exists {
		revision = cur.Revision
		keepOrigin(i, cur)
	}
	onlySpec(i)
	if key := c.args.createKey(); key != "" {
		i.CreateKey = &key
	}
	if c.args.flag("fresh") {
		i.DataNode = api.DataNone
	}
	ifMatch, err := c.args.ifMatch(revision, exists)
	if err != nil {
		return nil, err
	}
	out, err := s.cfg.Cluster.PutInstance(c.ctx, i, ifMatch)
	return s.currentOf(out, err)
}

// keepOrigin keeps who declared an instance: a file, or its fleet. A fleet's member also keeps its
// weight unless a new one is given.
func keepOrigin(i, cur *api.Instance) {
	switch {
	case cur.Fleet != "":
		i.Source, i.Fleet = cur.Source, cmp.Or(i.Fleet, cur.Fleet)
		if i.Weight == nil {
			i.Weight = cur.Weight
		}
	case cur.Source == api.SourceFile:
		i.Source, i.SourceNode = cur.Source, cur.SourceNode
	}
}

// stopInstance puts an instance to sleep, out of weighted traffic, or with ?hold keeps it down. It
// answers once the process is gone or has had its time. With ?purge it removes the instance, and
// answers nothing.
func (s *Server) stopInstance(c *call) (*api.Instance, error) {
	hold, purge, data := c.args.flag("hold"), c.args.flag("purge"), c.args.flag("data")
	now := c.args.flag("now")
	switch {
	case hold && purge:
		return nil, &api.FieldError{Field: "hold", Got: "hold and purge", Want: "one of the two"}
	case now && !purge:
		return nil, &api.FieldError{Field: "now", Got: "now without purge", Want: "purge beside it"}
	case data && !purge:
		return nil, &api.FieldError{Field: "data", Got: "data without purge", Want: "purge beside it"}
	}
	now = now || data
	cur, err := instanceIn(c.view, c.ref)
	if err != nil {
		err = c.endRetired(err, now, s.cfg.Cluster.DeleteInstance)
		if data && (err == nil || api.CodeOf(err) == api.CodeNotFound) {
			err = s.removeData(c, err)
		}
		return nil, err
	}
	ifMatch, err := c.args.ifMatch(cur.Revision, true)
	if err != nil {
		return nil, err
	}
	if purge {
		if cur.Source == api.SourceFile {
			return nil, errInFile("instance " + c.ref.String())
		}
		if data {
			if err := dataReachable(c.view, cur); err != nil {
				return nil, err
			}
		}
		if _, err := s.cfg.Cluster.DeleteInstance(c.ctx, c.ref, ifMatch, now); err != nil || !data {
			return nil, err
		}
		return nil, s.removeData(c, nil)
	}
	desired := api.DesiredAsleep
	if hold {
		desired = api.DesiredStopped
	}
	if _, err := s.modify(c.ctx, c.ref, ifMatch, func(i *api.Instance) { i.Desired = desired }); err != nil {
		return nil, err
	}
	grace := api.DefaultStopTimeout
	if svc, ok := c.view.Service(c.ref.Service); ok {
		grace = svc.StopTimeout
	}
	ctx, cancel := context.WithTimeout(c.ctx, grace.Std()+waitMargin)
	defer cancel()
	// The change is durable by now. If what follows fails the answer's state shows it.
	if !hold {
		// For an instance that is desired asleep already, and that a request has woken, modify
		// has changed nothing.
		_ = s.cfg.Runtime.Sleep(ctx, c.ref)
	}
	_, _ = s.await(ctx, c.ref, func(i *api.Instance) bool { return !i.State().Live() })
	c.view = s.cfg.Cluster.View()
	return s.getInstance(c)
}

func (s *Server) setWeight(c *call, req *api.WeightRequest) (*api.Instance, error) {
	if req.Weight == nil {
		return nil, &api.FieldError{Field: "weight", Got: "", Want: wantWeight}
	}
	if err := checkWeight(req.Weight); err != nil {
		return nil, err
	}
	cur, err := instanceIn(c.view, c.ref)
	if err != nil {
		return nil, err
	}
	ifMatch, err := c.args.ifMatch(cur.Revision, true)
	if err != nil {
		return nil, err
	}
	i, err := s.modify(c.ctx, c.ref, ifMatch, func(i *api.Instance) { i.Weight = req.Weight })
	return s.currentOf(i, err)
}

func (s *Server) getHealth(c *call) (*api.Health, error) {
	i, err := instanceIn(c.view, c.ref)
	if err != nil {
		return nil, err
	}
	return s.current(i).Health(), nil
}

const wantWeight = "0 to 100"

// checkWeight checks a weight in the body; null is left to the caller.
func checkWeight(w *int) error {
	if w != nil && (*w < 0 || *w > api.MaxWeight) {
		return &api.FieldError{Field: "weight", Got: strconv.Itoa(*w), Want: wantWeight}
	}
	return nil
}

func instanceIn(view View, ref api.Ref) (*api.Instance, error) {
	if i, ok := view.Instance(ref); ok {
		return i, nil
	}
	return nil, api.Errorf(api.CodeNotFound, "no instance %q", ref)
}

// onlySpec clears the fields that the cluster and the nodes write.
func onlySpec(i *api.Instance) {
	i.Revision, i.CreatedAt, i.Node, i.Generation, i.Observed = 0, time.Time{}, "", 0, nil
	i.Previous, i.DataNode, i.Ending, i.CreateKey, i.RetiredAt = nil, "", nil, nil, nil
}

// modify changes an instance's specification. Without a revision to match it tries again after a
// concurrent change, so that neither change is lost.
func (s *Server) modify(ctx context.Context, ref api.Ref, ifMatch *uint64, change func(*api.Instance)) (*api.Instance, error) {
	const attempts = 8
	for attempt := 1; ; attempt++ {
		cur, err := instanceIn(s.cfg.Cluster.View(), ref)
		if err != nil {
			return nil, err
		}
		next := cur.Clone()
		onlySpec(next)
		next.CreatedAt, next.Settings = cur.CreatedAt, nil // the state keeps the settings
		change(next)
		match := ifMatch
		if match == nil {
			match = &cur.Revision
		}
		out, err := s.cfg.Cluster.PutInstance(ctx, next, match)
		if isStale(err) && ifMatch == nil && attempt < attempts {
			continue
		}
		return out, err
	}
}

func (s *Server) currentOf(i *api.Instance, err error) (*api.Instance, error) {
	if err != nil {
		return nil, err
	}
	return s.current(i), nil
}
