package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
)

// healthCache holds the cluster's health for a second: to compute it takes a look at every
// instance, and anybody may ask.
type healthCache struct {
	mu   sync.Mutex
	at   time.Time
	last api.ClusterHealth
}

const (
	checkAgain   = time.Second
	mostProblems = 1000
)

func (s *Server) serveClusterHealth(c *call) error {
	p, err := s.auth.Authenticate(c.r)
	if err != nil {
		return err
	}
	h := s.health.get(s)
	if p.Role != api.RoleAdmin { // only admins may know which instances are unwell
		h = api.ClusterHealth{Well: h.Well}
	}
	if h.Well {
		return writeAnswer(c.w, http.StatusOK, h)
	}
	return sendJSON(c.w, api.ProblemType, http.StatusServiceUnavailable, struct {
		api.Problem
		api.ClusterHealth
	}{api.Errorf(api.CodeUnavailable, "something in the cluster is not well").Problem("Not well"), h})
}

// unwell is the metric to alert on.
func (s *Server) unwell() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenement_cluster_unwell", Help: "What is not well in the cluster, as GET /health/cluster counts it.",
	}, func() float64 { return float64(s.health.get(s).Unwell) })
}

func (k *healthCache) get(s *Server) api.ClusterHealth {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := s.cfg.Now()
	if !k.at.IsZero() && now.Sub(k.at) < checkAgain {
		return k.last
	}
	k.last, k.at = s.checkUp(s.cfg.Members.Status(s.closing), now), now
	return k.last
}

// checkUp counts what is not well, and lists the first of it.
func (s *Server) checkUp(status api.ClusterStatus, now time.Time) (h api.ClusterHealth) {
	s.eachProblem(status, now, func(p *api.Health) {
		if h.Unwell++; len(h.Problems) < mostProblems {
			h.Problems = append(h.Problems, *p)
		}
	})
	h.Well = h.Unwell == 0
	return h
}

// Problems returns all that GET /health/cluster counts as not well.
func (s *Server) Problems(ctx context.Context) (all []api.Health) {
	s.eachProblem(s.cfg.Members.Status(ctx), s.cfg.Now(), func(p *api.Health) { all = append(all, *p) })
	return all
}

func (s *Server) eachProblem(status api.ClusterStatus, now time.Time, found func(*api.Health)) {
	for _, p := range status.Problems(now) {
		found(&p)
	}
	for svc := range s.cfg.Cluster.View().Services() {
		if p := svc.Problem(); p != nil {
			found(p)
		}
	}
	for _, job := range s.cfg.Jobs.Jobs("") {
		if p := job.Problem(); p != nil {
			found(p)
		}
	}
	for i := range s.cfg.Cluster.View().Instances("") {
		if one := s.current(i).Health(); one.Unwell() {
			found(one)
		}
	}
}
