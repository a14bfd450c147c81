package httpapi

import "github.com/tenement-fleet/tenement/api"

// moveInstance answers once the instance has arrived.
func (s *Server) moveInstance(c *call, req *api.Move) (*api.Instance, error) {
	if s.cfg.Move == nil {
		return nil, api.Errorf(api.CodeNotAllowed, "this server moves no instances")
	}
	if _, err := instanceIn(c.view, c.ref); err != nil {
		return nil, err
	}
	to := ""
	if req.To != "" {
		n, err := nodeIn(c.view, req.To)
		if err != nil {
			return nil, err
		}
		to = n.ID
	}
	if err := s.cfg.Move(c.ctx, c.ref, to); err != nil {
		return nil, err
	}
	c.view = s.cfg.Cluster.View()
	return s.getInstance(c)
}
