package httpapi

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// The events that ?with adds to the stream. They are no changes of the state, and have no id.
const (
	eventStatus = "status"
	eventUsage  = "usage"
)

func withParam() param {
	return param{
		name: "with", kind: kindEnum, enum: []string{"status", "usage", "status,usage", "usage,status"},
		about: "add the events status (a Status) or usage (a Usage); instances then come with their trouble",
	}
}

// live is what all streams with ?with share. Each part has a goroutine of its own, so that a slow one
// delays no other.
type live struct {
	contact feeds[api.Status] // Stale and AsOf
	cluster feeds[api.Status] // Cluster and Health
	alerts  feeds[[]api.Alert]
	usage   feeds[usageStep] // by tenant; "" for admins
}

func newLive(s *Server) *live {
	return &live{
		contact: feeds[api.Status]{every: 250 * time.Millisecond, compute: s.nextContact},
		cluster: feeds[api.Status]{every: time.Second, compute: s.nextCluster},
		alerts:  feeds[[]api.Alert]{every: time.Second, compute: s.nextAlerts},
		usage:   feeds[usageStep]{every: 2 * time.Second, compute: s.nextUsage},
	}
}

func (s *Server) nextContact(_ context.Context, _ string, last *api.Status) (next api.Status, news bool) {
	next.AsOf, next.Stale = s.cfg.Stale()
	return next, last == nil || last.Stale != next.Stale || !last.AsOf.Equal(next.AsOf)
}

func (s *Server) nextCluster(ctx context.Context, _ string, last *api.Status) (api.Status, bool) {
	cluster := s.cluster(&call{ctx: ctx})
	next := api.Status{Cluster: &cluster, Health: new(s.checkUp(cluster, s.cfg.Now()))}
	return next, last == nil || !reflect.DeepEqual(last.Health, next.Health) ||
		!reflect.DeepEqual(withoutIndexes(*last.Cluster), withoutIndexes(cluster))
}

// withoutIndexes leaves out what every write changes.
func withoutIndexes(c api.ClusterStatus) api.ClusterStatus {
	c.Index, c.Members = 0, slices.Clone(c.Members)
	for i := range c.Members {
		m := &c.Members[i]
		m.Index, m.Lag, m.Revision = 0, 0, 0
	}
	return c
}

func (s *Server) nextAlerts(ctx context.Context, _ string, last *[]api.Alert) ([]api.Alert, bool) {
	next := s.cfg.Seeing.Alerts(ctx)
	if len(next) == 0 {
		next = nil
	}
	return next, last == nil || !reflect.DeepEqual(*last, next)
}

// usageStep is the usage at one time.
type usageStep struct {
	whole api.Usage
	// change is for those who have the step before. It is whole if an instance has left the list, which
	// a partial event can't say.
	change api.Usage
	byRef  map[api.Ref]api.InstanceUsage
}

func (s *Server) nextUsage(ctx context.Context, tenant string, last *usageStep) (usageStep, bool) {
	all := s.cfg.Seeing.Usage(ctx, tenant)
	next := usageStep{whole: all, byRef: make(map[api.Ref]api.InstanceUsage, len(all.Instances))}
	if tenant != "" {
		next.whole = api.Usage{At: all.At}
	}
	if last == nil {
		last = &usageStep{}
	}
	next.whole.Instances = make([]api.InstanceUsage, 0, len(all.Instances))
	changed, kept := []api.InstanceUsage{}, 0
	for _, u := range all.Instances {
		if tenant != "" && u.ID != tenant {
			continue
		}
		u.LastUsed = u.LastUsed.UTC() // so that == compares the instant
		ref := api.Ref{Service: u.Service, ID: u.ID}
		next.whole.Instances, next.byRef[ref] = append(next.whole.Instances, u), u
		before, known := last.byRef[ref]
		if known {
			kept++
		}
		if before != u {
			changed = append(changed, u)
		}
	}
	if next.change = next.whole; kept >= len(last.byRef) {
		next.change.Instances, next.change.Partial = changed, true
	}
	return next, true
}

// extras is what one stream gets besides the changes of the state. A feed that it lacks is nil.
type extras struct {
	contact, cluster *feed[api.Status]
	alerts           *feed[[]api.Alert]
	usage            *feed[usageStep]

	sentStatus [2]uint64 // the editions of contact and cluster
	sentAlerts []api.Alert
	sentUsage  uint64
	leave      []func()
}

// watchExtras joins the feeds that ?with names, as far as the caller may see them. The caller closes
// the result.
func (s *Server) watchExtras(e *sse) *extras {
	with, p := strings.Split(e.c.args.text("with"), ","), e.c.principal
	x, poke := &extras{}, make(chan struct{}, 1)
	e.poked = poke
	if slices.Contains(with, eventStatus) {
		x.contact = join(s.closing, x, &s.live.contact, "", poke)
		if p.Role == api.RoleAdmin {
			x.cluster = join(s.closing, x, &s.live.cluster, "", poke)
		}
		if p.Role == api.RoleAdmin && s.cfg.Seeing.Alerts != nil {
			x.alerts = join(s.closing, x, &s.live.alerts, "", poke)
		}
	}
	if slices.Contains(with, eventUsage) && s.cfg.Seeing.Usage != nil {
		x.usage = join(s.closing, x, &s.live.usage, p.Tenant, poke)
	}
	return x
}

func join[T any](ctx context.Context, x *extras, all *feeds[T], key string, poke chan<- struct{}) *feed[T] {
	f, leave := all.watch(ctx, key, poke)
	x.leave = append(x.leave, leave)
	return f
}

func (x *extras) close() {
	for _, leave := range x.leave {
		leave()
	}
}

// send sends what the stream has not had yet. It waits for no computation.
func (x *extras) send(e *sse) error {
	if status, news := x.status(); news {
		if err := e.send("", eventStatus, status); err != nil {
			return err
		}
	}
	step, had := x.usage.read(), x.sentUsage
	x.sentUsage = step.number
	switch {
	case step.number == had:
		return nil
	case had > 0 && step.number == had+1:
		return e.send("", eventUsage, step.value.change)
	default:
		return e.send("", eventUsage, step.value.whole)
	}
}

// status puts the parts together. The first status does not wait for the alerts.
func (x *extras) status() (_ api.Status, news bool) {
	contact, cluster, alerts := x.contact.read(), x.cluster.read(), x.alerts.read().value
	editions := [2]uint64{contact.number, cluster.number}
	if contact.number == 0 || x.cluster != nil && cluster.number == 0 ||
		editions == x.sentStatus && reflect.DeepEqual(alerts, x.sentAlerts) {
		return api.Status{}, false
	}
	x.sentStatus, x.sentAlerts = editions, alerts
	out := contact.value
	out.Cluster, out.Health, out.Alerts = cluster.value.Cluster, cluster.value.Health, alerts
	return out, true
}

// eventsFor returns the events that the caller may see. A tenant's are those of its own instances.
func eventsFor(c *call, all []api.Event) []api.Event {
	if c.principal.Role == api.RoleAdmin {
		return all
	}
	var own []api.Event
	for i := range all {
		switch ev := &all[i]; ev.Type {
		case api.EventInstanceUpdated, api.EventInstanceDeleted, api.EventInstanceFailover:
			if _, id, _ := strings.Cut(ev.Key, ":"); c.principal.Sees(id) {
				own = append(own, *ev)
			}
		}
	}
	return own
}
