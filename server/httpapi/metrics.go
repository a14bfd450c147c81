package httpapi

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
)

// ProgramMetrics is the metrics of programs: those scraped from instances, and those that were pushed.
type ProgramMetrics interface {
	// Page scrapes this node's instances until ctx ends. It returns what writes their series and the
	// pushed ones together with the server's own; nil if there are none.
	Page(ctx context.Context) func(w io.Writer, own []*dto.MetricFamily) error
	// Push keeps a valid number on this node. The tenant is "" for an admin.
	Push(m *api.MetricPush, tenant string) (api.MetricSource, error)
	// Sources asks all nodes what they export. An empty part of only matches all.
	Sources(ctx context.Context, only api.Ref) []api.MetricSource
}

// metricsTable is the metrics of programs. A push changes no state, and comes too often for the audit log.
func metricsTable() []endpoint {
	only := []param{
		{name: "service", kind: kindName, about: "of this service only"},
		{name: "id", kind: kindName, about: "of instances with this id only, and with their series"},
	}
	return []endpoint{
		{"GET", "/api/metrics", admin, "listMetrics", "Scrape the instances on all nodes: how each scrape went, and what was pushed", only, read((*Server).listMetrics)},
		{"POST", "/api/metrics", tenant, "pushMetric", "Set a gauge or add to a counter; the node that answers exports it", nil, dry(write((*Server).pushMetric))},
	}
}

var errNoProgramMetrics = &api.Error{Code: api.CodeNotFound, Message: "this server exports no metrics of programs"}

func (s *Server) listMetrics(c *call) ([]api.MetricSource, error) {
	if s.cfg.Metrics == nil {
		return nil, errNoProgramMetrics
	}
	only := api.Ref{Service: c.args.text("service"), ID: c.args.text("id")}
	if only.Service != "" {
		if _, err := serviceIn(c.view, only.Service); err != nil {
			return nil, err
		}
	}
	return append([]api.MetricSource{}, s.cfg.Metrics.Sources(c.ctx, only)...), nil
}

func (s *Server) pushMetric(c *call, m *api.MetricPush) (nothing api.MetricSource, _ error) {
	if s.cfg.Metrics == nil {
		return nothing, errNoProgramMetrics
	}
	view, tenant := c.view, ""
	if c.principal.Role != api.RoleAdmin {
		// A miss in c.view asks the leader. A tenant must not cause that at will.
		view, tenant = s.cfg.Cluster.View(), c.principal.Tenant
		if m.ID == "" {
			m.ID = tenant
		}
	}
	if err := m.Validate(); err != nil {
		return nothing, err
	}
	if ref := (api.Ref{Service: m.Service, ID: m.ID}); ref.ID != "" {
		if _, ok := view.Instance(ref); !ok || !c.principal.Sees(ref.ID) {
			return nothing, api.Errorf(api.CodeNotFound, "no instance %s", ref)
		}
	} else if ref.Service != "" {
		if _, err := serviceIn(view, ref.Service); err != nil {
			return nothing, err
		}
	}
	return s.cfg.Metrics.Push(m, tenant)
}

// programsPage is [ProgramMetrics.Page] for admins. Others get nil: metrics_public opens the server's
// own figures, and neither shows the tenants' nor lets a stranger cause scrapes.
func (s *Server) programsPage(c *call) func(io.Writer, []*dto.MetricFamily) error {
	if s.cfg.Metrics == nil || c.r.Method == http.MethodHead {
		return nil
	}
	who := c.principal
	if s.cfg.MetricsPublic && !strings.HasPrefix(c.r.Header.Get("Authorization"), "Basic ") { // that is for a proxy in front
		who, _ = s.auth.Authenticate(c.r) // a bad token is as good as none
	}
	if who.Role != api.RoleAdmin {
		return nil
	}
	ctx := c.ctx
	// The page must arrive before Prometheus gives up, or a program that hangs would cost all series.
	if t, err := strconv.ParseFloat(c.r.Header.Get("X-Prometheus-Scrape-Timeout-Seconds"), 64); err == nil && 0 < t && t < 3600 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(t*float64(time.Second))/2)
		defer cancel()
	}
	return s.cfg.Metrics.Page(ctx)
}

// serveWithPrograms answers in the text format, which every scraper takes.
func (s *Server) serveWithPrograms(c *call, write func(io.Writer, []*dto.MetricFamily) error) {
	own, err := s.cfg.Registry.Gather()
	if err != nil { // own has the rest
		s.cfg.Logger.WarnContext(c.ctx, "gather metrics", "error", err)
	}
	c.w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w := newDeadlineWriter(c.w)
	defer w.done()
	if !acceptsGzip(c.r) {
		_ = write(w, own) // a client that left can't be told
		return
	}
	c.w.Header().Set("Content-Encoding", "gzip")
	packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	if write(packed, own) == nil {
		_ = packed.Close()
	}
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" { // with a weight it may be a refusal
			return true
		}
	}
	return false
}
