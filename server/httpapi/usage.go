package httpapi

import (
	"github.com/tenement-fleet/tenement/api"
)

// usageTable is what servers and instances use.
func usageTable() []endpoint {
	of := []param{
		{name: "service", kind: kindName, about: "instances of this service only"},
		{name: "id", kind: kindName, about: "instances with this id only"},
		{name: "node", kind: kindText, about: "on this node only, by its id or name; not for tenants"},
	}
	return []endpoint{
		{"GET", "/api/usage", tenant, "getUsage", "What servers and instances use now, and their requests of the last five minutes", nil, read((*Server).getUsage)},
		{"GET", "/api/usage/series", tenant, "getUsageSeries", "The last six hours in steps of a minute; without parameters those of the cluster", of, read((*Server).getSeries)},
	}
}

var errUnmeasured = &api.Error{Code: api.CodeConflict, Message: "this server does not measure usage"}

func (s *Server) getUsage(c *call) (api.Usage, error) {
	if s.cfg.Seeing.Usage == nil {
		return api.Usage{}, errUnmeasured
	}
	if c.principal.Role == api.RoleAdmin {
		return s.cfg.Seeing.Usage(c.ctx, ""), nil
	}
	return s.cfg.Seeing.Usage(c.ctx, c.principal.Tenant), nil
}

func (s *Server) getSeries(c *call) (api.Series, error) {
	if s.cfg.Series == nil {
		return api.Series{}, errUnmeasured
	}
	q := api.SeriesQuery{Service: c.args.text("service"), ID: c.args.text("id"), Node: c.args.text("node")}
	if c.principal.Role != api.RoleAdmin {
		return s.tenantSeries(c, q)
	}
	var err error
	switch {
	case q.Service != "" && q.ID != "":
		_, err = instanceIn(c.view, api.Ref{Service: q.Service, ID: q.ID})
	case q.Service != "":
		_, err = serviceIn(c.view, q.Service)
	}
	if err != nil {
		return api.Series{}, err
	}
	if q.Node != "" {
		n, err := nodeIn(c.view, q.Node)
		if err != nil {
			return api.Series{}, err
		}
		q.Node = n.ID
	}
	return s.cfg.Series(c.ctx, q), nil
}

// tenantSeries tells nothing about other tenants, or about which services and nodes there are.
func (s *Server) tenantSeries(c *call, q api.SeriesQuery) (api.Series, error) {
	if q.Node != "" {
		return api.Series{}, api.Errorf(api.CodeForbidden, "node: a tenant's token can't ask about servers: leave it out")
	}
	if q.ID != "" && !c.principal.Sees(q.ID) {
		return api.Series{}, api.Errorf(api.CodeNotFound, "find instances with the id %s: there are none", q.ID)
	}
	q.ID = c.principal.Tenant
	out := s.cfg.Series(c.ctx, q)
	out.Silent = nil
	return out, nil
}
