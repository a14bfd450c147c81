package httpapi

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func (s *Server) listFleets(c *call) (list[*api.Fleet], error) {
	service := c.args.text("service")
	if service != "" {
		if _, err := serviceIn(c.view, service); err != nil {
			return nil, err
		}
	}
	return list[*api.Fleet](c.view.Fleets(service)), nil
}

func (s *Server) getFleet(c *call) (*api.Fleet, error) { return fleetIn(c.view, c.ref) }

func (s *Server) putFleet(c *call, f *api.Fleet) (*api.Fleet, error) {
	if err := fillFromPath("service", &f.Service, c.ref.Service); err != nil {
		return nil, err
	}
	if err := fillFromPath("name", &f.Name, c.ref.ID); err != nil {
		return nil, err
	}
	if _, err := serviceIn(c.view, f.Service); err != nil {
		return nil, err
	}
	// Clients can't set what the cluster writes.
	f.Source, f.Revision, f.CreatedAt, f.UpdatedAt = api.SourceAPI, 0, time.Time{}, time.Time{}
	f.CreateKey = c.args.createKey()
	var revision uint64
	cur, exists := c.view.Fleet(c.ref)
	if exists {
		if cur.Source == api.SourceFile {
			return nil, errInFile("fleet " + c.ref.String())
		}
		revision = cur.Revision
	}
	ifMatch, err := c.args.ifMatch(revision, exists)
	if err != nil {
		return nil, err
	}
	return s.cfg.Cluster.PutFleet(c.ctx, f, ifMatch)
}

func (s *Server) deleteFleet(c *call) error {
	now := c.args.flag("now")
	cur, err := fleetIn(c.view, c.ref)
	if err != nil {
		return c.endRetired(err, now, s.cfg.Cluster.DeleteFleet)
	}
	if cur.Source == api.SourceFile {
		return errInFile("fleet " + c.ref.String())
	}
	ifMatch, err := c.args.ifMatch(cur.Revision, true)
	if err != nil {
		return err
	}
	_, err = s.cfg.Cluster.DeleteFleet(c.ctx, c.ref, ifMatch, now)
	return err
}

// endRetired ends, if that is to be now, an object that was deleted but still serves a route.
// Missing is the error if there is no such object.
func (c *call) endRetired(missing error, now bool, end func(context.Context, api.Ref, *uint64, bool) (uint64, error)) error {
	if !now || c.args.has(ifMatchHeader) {
		return missing
	}
	_, err := end(c.ctx, c.ref, nil, true)
	if api.CodeOf(err) == api.CodeNotFound {
		return missing
	}
	return err
}

func fleetIn(view View, ref api.Ref) (*api.Fleet, error) {
	if f, ok := view.Fleet(ref); ok {
		return f, nil
	}
	return nil, api.Errorf(api.CodeNotFound, "no fleet %q", ref)
}
