package httpapi

import (
	"cmp"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

func diffParams() []param {
	return []param{
		{name: "node", kind: kindText, about: "the leftover's node, by its id or name; default: the node with the present data"},
		{name: "path", kind: kindText, about: "the leftover's path; default: service/id"},
	}
}

func (s *Server) diffData(c *call) (list[api.DataDifference], error) {
	if s.cfg.DiffData == nil {
		return nil, api.Errorf(api.CodeNotAllowed, "this server compares no data")
	}
	in, err := instanceIn(c.view, c.ref)
	if err != nil {
		return nil, err
	}
	owner, ok := c.view.Node(in.DataAt())
	if !ok {
		return nil, api.Errorf(api.CodeConflict, "compare data of %s: its present data are on no node yet: start it first", c.ref)
	}
	other, err := nodeIn(c.view, cmp.Or(c.args.text("node"), owner.ID))
	if err != nil {
		return nil, err
	}
	for _, n := range []*api.Node{owner, other} {
		if !n.Reachable() {
			return nil, api.Errorf(api.CodeUnavailable, "compare data of %s: node %s is %s: start it again first", c.ref, n.Name, n.Status)
		}
	}
	all, err := s.cfg.DiffData(c.ctx, in, other.ID, c.args.text("path"))
	return list[api.DataDifference](slices.Values(all)), err
}
