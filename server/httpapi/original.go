package httpapi

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/tenement-fleet/tenement/api"
)

// This file keeps the clients of the original, single-server tenement working. It adds that program's
// fields to the answers of the endpoints that it had.

// dialect says which fields a client gets.
type dialect int

const (
	// native is for this project's clients. They read no added field, and the list's are costly.
	native dialect = iota
	// both adds the original's fields wherever they collide with none of ours.
	both
	// original also has the list of instances follow the original: only live ones, with service:id as id.
	original
)

// originalPrefix before any path asks for the original dialect. A script adds it to its server's URL.
const originalPrefix = "/api/original"

// stripOriginal takes originalPrefix off a request's path, before the router sees it.
func stripOriginal(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		if u := ec.Request().URL; strings.HasPrefix(u.Path, originalPrefix+"/") {
			u.Path, u.RawPath = u.Path[len(originalPrefix):], strings.TrimPrefix(u.RawPath, originalPrefix)
			ec.Set(originalPrefix, true)
		}
		return next(ec)
	}
}

func dialectOf(ec echo.Context) dialect {
	r := ec.Request()
	product, _, _ := strings.Cut(r.UserAgent(), "/")
	switch {
	case product == "ten", product == "terraform-provider-ten", product == "tenement-client":
		return native // even with originalPrefix: these may share TENEMENT_SERVER with an old script
	case ec.Get(originalPrefix) != nil, isOriginalCLI(r):
		return original
	default:
		return both
	}
}

// isOriginalCLI recognises the original's command line by the headers of its HTTP library.
func isOriginalCLI(r *http.Request) bool {
	return r.UserAgent() == "" && r.Header.Get("Accept") == "*/*" && r.URL.RawQuery == ""
}

// Activity holds the figures of an instance that only its node knows.
type Activity struct {
	Ref  api.Ref      `json:"ref"`
	Idle api.Duration `json:"idle,omitempty"` // since its last request
	Used api.Size     `json:"used,omitempty"` // by its data
	// Requests counts its answers since ten started. Took sums their times to the first byte.
	Requests uint64       `json:"requests,omitempty"`
	Took     api.Duration `json:"took,omitempty"`
}

// listedInstance is an element of GET /api/instances.
type listedInstance struct {
	*api.Instance
	ID       string `json:"id"`
	Name     string `json:"instance"`
	Socket   string `json:"socket"`
	Uptime   int64  `json:"uptime_secs"`
	Idle     int64  `json:"idle_secs"`
	Restarts int    `json:"restarts"`
	Health   string `json:"health"`
	Used     int64  `json:"storage_used_bytes"`
	Quota    *int64 `json:"storage_quota_bytes"`

	activity Activity
}

// changedInstance answers spawn, restart, deploy and a change of weight.
type changedInstance struct {
	*api.Instance
	Name   string  `json:"instance"`
	Socket string  `json:"socket"`
	Port   *uint16 `json:"port"`
	Status string  `json:"status"`
}

// ignoringOriginal lets a body have the fields that this file adds to an instance, so that a client can
// put back an instance that it has read.
func ignoringOriginal(h handler) handler {
	for _, name := range strings.Fields("instance socket port status uptime_secs idle_secs restarts health storage_used_bytes storage_quota_bytes") {
		h.fields = append(h.fields, jsonField{name: name, ignored: true})
	}
	return h
}

// inDialect returns an endpoint's answer with the fields that its client reads.
func (s *Server) inDialect(e *endpoint, c *call, answer any) any {
	if c.dialect == native {
		return answer
	}
	switch v := answer.(type) {
	case list[*api.Instance]:
		if c.dialect == original || c.r.URL.RawQuery == "" { // the original's list took no parameters
			return s.originalList(c, v)
		}
	case list[api.LogEntry]:
		return list[any](func(yield func(any) bool) {
			v(func(entry api.LogEntry) bool { return yield(c.dialect.logEntry(entry)) })
		})
	case *api.Instance:
		if slices.Contains([]string{"spawn", "restartInstance", "deploy", "setWeight"}, e.name) {
			return originalChange(v)
		}
	case *api.Health:
		return struct {
			*api.Health
			Name string `json:"instance"`
			Word string `json:"health"`
		}{v, c.ref.String(), healthWord(v)}
	case *api.RouteResult:
		return struct {
			*api.RouteResult
			FromName   api.Ref `json:"from_instance"`
			ToName     api.Ref `json:"to_instance"`
			FromWeight int     `json:"from_weight"`
			ToWeight   int     `json:"to_weight"`
		}{v, v.From.Ref(), v.To.Ref(), v.From.EffectiveWeight(), v.To.EffectiveWeight()}
	case *api.Storage:
		return originalStorage(v)
	case *api.Telemetry:
		return s.originalTelemetry(c, v)
	case api.TLSStatus:
		return struct {
			api.TLSStatus
			HTTPSPort int  `json:"https_port"`
			Staging   bool `json:"staging"`
		}{TLSStatus: v, HTTPSPort: v.HTTPSPort}
	}
	return answer
}

func (s *Server) originalList(c *call, instances list[*api.Instance]) list[listedInstance] {
	activity := map[api.Ref]Activity{}
	if s.cfg.Activity != nil {
		for _, a := range s.cfg.Activity(c.ctx, c.principal.Tenant) {
			activity[a.Ref] = a
		}
	}
	return func(yield func(listedInstance) bool) {
		for i := range instances {
			a := activity[i.Ref()]
			out := listedInstance{Instance: i, ID: i.ID, Name: i.Ref().String(), Socket: socketOf(i), Health: healthWord(i.Health()), Used: int64(a.Used), activity: a}
			if c.dialect == original {
				if out.ID = out.Name; !originalLists(i) {
					continue
				}
			}
			if i.Observed != nil {
				out.Restarts = i.Observed.Restarts
			}
			if i.Accepts() {
				out.Uptime, out.Idle = int64(max(0, c.begun.Sub(i.Observed.Since))/time.Second), int64(a.Idle.Std()/time.Second)
			}
			if svc, ok := c.view.Service(i.Service); ok {
				if quota := i.Settings.Over(svc).StorageQuota; quota > 0 {
					out.Quota = new(int64(quota))
				}
			}
			if !yield(out) {
				return
			}
		}
	}
}

// originalTelemetry adds the original's summary. In the original dialect, instances is a list and no count.
func (s *Server) originalTelemetry(c *call, t *api.Telemetry) any {
	type measured struct {
		listedInstance
		Process  string  `json:"process"`
		Requests uint64  `json:"requests_total"`
		Average  float64 `json:"request_duration_avg_ms"`
	}
	out := struct {
		*api.Telemetry
		Instances any            `json:"instances"`
		Summary   map[string]int `json:"summary"`
	}{Telemetry: t, Instances: t.Instances}
	var live []*api.Instance
	healthy := 0
	for i := range c.view.Instances("") {
		if i = s.current(i); originalLists(i) {
			live = append(live, i.Redacted())
			if i.Health().Healthy {
				healthy++
			}
		}
	}
	out.Summary = map[string]int{"total_instances": len(live), "healthy_instances": healthy, "total_requests": int(t.Metrics["tenement_proxy_requests_total"])}
	if c.dialect == original {
		all := []measured{}
		for i := range s.originalList(c, list[*api.Instance](slices.Values(live))) {
			i.Name = i.Instance.ID
			a := i.activity
			all = append(all, measured{i, i.Service, a.Requests, 1000 * a.Took.Std().Seconds() / float64(max(1, a.Requests))})
		}
		out.Instances = all
	}
	return out
}

// originalLists reports whether the original would know of the instance.
func originalLists(i *api.Instance) bool { return i.State().Live() || i.State() == api.StateFailed }

func originalChange(i *api.Instance) changedInstance {
	out := changedInstance{Instance: i, Name: i.Ref().String(), Socket: socketOf(i), Status: healthWord(i.Health())}
	if address, err := netip.ParseAddrPort(out.Socket); err == nil {
		out.Port = new(address.Port())
	}
	return out
}

func originalStorage(u *api.Storage) any {
	out := struct {
		*api.Storage
		UsedBytes  int64    `json:"used_bytes"`
		QuotaBytes *int64   `json:"quota_bytes"`
		Percent    *float64 `json:"usage_percent"`
	}{Storage: u, UsedBytes: int64(u.Used)}
	if u.Quota > 0 {
		out.QuotaBytes, out.Percent = new(int64(u.Quota)), new(100*float64(u.Used)/float64(u.Quota))
	}
	return out
}

func socketOf(i *api.Instance) string {
	if i.Observed == nil || i.Observed.Endpoint == nil {
		return ""
	}
	return i.Observed.Endpoint.Address
}

// healthWord returns one of the original's five words for health.
func healthWord(h *api.Health) string {
	switch {
	case h.Trouble != "":
		return "unknown"
	case h.State == api.StateDegraded, h.State == api.StateUnhealthy, h.State == api.StateFailed:
		return string(h.State)
	case h.State == api.StateBackoff:
		return "unhealthy"
	case h.Healthy:
		return "healthy"
	default:
		return "unknown"
	}
}

func (d dialect) logEntry(e api.LogEntry) any {
	if d == native {
		return e
	}
	return struct {
		api.LogEntry
		Process    string `json:"process"`
		InstanceID string `json:"instance_id"`
		Timestamp  int64  `json:"timestamp"`
	}{e, e.Service, e.Instance, e.Time.UnixMilli()}
}

func (d dialect) problem(p api.Problem) any {
	if d == native {
		return p
	}
	return struct {
		api.Problem
		Error string `json:"error"`
	}{p, p.Detail}
}
