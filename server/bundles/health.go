package bundles

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

// findings are the result of the leader's last repair.
type findings struct {
	servers []string // see serversUp
	short   []shortage
}

// shortage is a bundle that a repair has left with too few copies.
type shortage struct {
	bundle *api.Bundle
	lost   bool // no server that is up has it
	err    error
}

// ClusterProblems returns the problems of all servers that answer within a time. A cluster that
// runs nothing from a bundle has none.
func (s *Store) ClusterProblems(ctx context.Context, wait time.Duration) []api.Health {
	if len(s.cfg.State.View().BundlesInUse()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	all := s.Problems()
	for _, answer := range peering.StoreProblems.Gather(ctx, s.cfg.Calls, peering.Empty{}) {
		all = append(all, answer...)
	}
	slices.SortStableFunc(all, func(a, b api.Health) int { return cmp.Compare(a.About, b.About) })
	return all
}

// Problems implements peering.Store. It reads no chunk, because anybody may ask for the cluster's health.
func (s *Store) Problems() (problems []api.Health) {
	if _, err := s.cfg.Chunks.Room(chunks.MaxSize, s.pushLimits()); err != nil {
		problems = append(problems, api.Health{About: "node " + s.nameOf(s.cfg.State.ID()), State: "takes no push", Reason: err.Error()})
	}
	v, found := s.cfg.State.View(), s.found.Load()
	if found == nil || len(found.short) == 0 || !slices.Equal(found.servers, serversUp(v)) {
		return problems
	}
	current := users(v)
	for _, short := range found.short {
		if h, ok := short.problem(v); ok {
			for _, service := range slices.Sorted(maps.Keys(current[short.bundle.Digest])) {
				h.About = "service " + service
				problems = append(problems, h)
			}
		}
	}
	return problems
}

// problem describes a shortage, unless a push has ended it or it is due to a server that comes or goes.
func (s shortage) problem(v *state.View) (api.Health, bool) {
	b, ok := v.Bundle(s.bundle.Digest)
	if !ok || !b.PushedAt.Equal(s.bundle.PushedAt) {
		return api.Health{}, false
	}
	name, code := api.ShortDigest(b.Digest), api.CodeOf(s.err)
	if s.lost {
		return api.Health{State: "no copy", Reason: fmt.Sprintf("no server that is up has bundle %s: %s", name, cure(v, b.Digest))}, true
	}
	return api.Health{State: "few copies", Reason: fmt.Sprintf("bundle %s: %v", name, s.err)}, code == api.CodeDiskFull || code == api.CodeInternal
}

// users returns the services whose programs start from each bundle now, by digest and name.
func users(v *state.View) map[string]map[string]*api.Service {
	all := map[string]map[string]*api.Service{}
	note := func(svc *api.Service) {
		digest := svc.RunBundle()
		if all[digest] == nil {
			all[digest] = map[string]*api.Service{}
		}
		all[digest][svc.Name] = svc
	}
	for svc := range v.Services() {
		note(svc)
	}
	for in := range v.Instances("") {
		if svc, ok := v.ServiceOf(in); ok {
			note(svc)
		}
	}
	return all
}

// cure says how a lost bundle comes back. Nobody can push the result of a build.
func cure(v *state.View, digest string) string {
	for _, svc := range users(v)[digest] {
		switch {
		case svc.Image == digest:
			return "push the image again"
		case svc.Image != "":
			return fmt.Sprintf("pull the image again with 'ten deploy %s --image %s'", svc.Name, svc.Image)
		case svc.Bundle != digest:
			return "a build made the bundle: change any file and deploy, so that it is built again"
		}
	}
	return "push the bundle again, or deploy other files"
}
