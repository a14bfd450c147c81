// Package alerts works out which conditions hold in a cluster, and tells receivers when one starts and
// when it ends. DESIGN.md says why it is built so.
package alerts

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Config configures [New].
type Config struct {
	State  *consensus.Node
	Sealed sealed.Values
	// Dir holds what this server has told while there was no leader.
	Dir string
	// Domain names the cluster in messages.
	Domain string

	// Cluster returns what this server knows of the members. It asks nobody.
	Cluster func() api.ClusterStatus
	// Usage asks all servers for their figures, with the instances that keep accepts. Nil means that there
	// are none.
	Usage        func(ctx context.Context, keep func(api.InstanceUsage) bool) api.Usage
	Certificates func() api.TLSStatus
	// Health returns all that the cluster's health calls unwell.
	Health func(ctx context.Context) []api.Health
	// Declared reads the receivers of this server's file. Nil means that the server has no file.
	Declared func() ([]api.Receiver, error)

	Now    func() time.Time
	Logger *slog.Logger
}

// Keeper is one node's part in alerts.
type Keeper struct {
	cfg      Config
	started  time.Time
	messages *prometheus.CounterVec

	opened     atomic.Pointer[opened]
	undeclared atomic.Pointer[string] // why the file's receivers are not in effect

	mu   sync.Mutex // is held while the figures are gathered
	last look
}

// look is the last evaluation.
type look struct {
	alerts    []api.Alert
	members   []api.Member
	at        time.Time
	index     uint64
	figures   Figures
	figuresAt time.Time
}

const (
	tick = time.Second
	// A look serves for lookFor while the state stays the same, and as the next one's memory for forgetAfter.
	lookFor     = 5 * time.Second
	forgetAfter = time.Minute
	// Figures serve that long for somebody who looks, for the receivers, and for a message that is sent.
	figuresForPeople, figuresForReceivers = 5 * time.Second, 30 * time.Second
	figuresForMessages                    = time.Second
	figuresWait                           = 2 * time.Second
)

// New returns a keeper. It evaluates nothing until somebody asks or a receiver exists.
func New(cfg Config) *Keeper {
	return &Keeper{cfg: cfg, started: cfg.Now(), messages: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tenement_alert_messages_total", Help: "Messages that this server has tried to deliver, by receiver and result.",
	}, []string{"receiver", "result"})}
}

// Alerts returns the conditions that hold, as far as this server knows. The result is shared.
func (k *Keeper) Alerts(ctx context.Context) []api.Alert { return k.holding(ctx, figuresForPeople) }

// younger is false for a time ahead too, so a clock that was set back keeps no cache alive.
func younger(at, now time.Time, than time.Duration) bool {
	return !at.After(now) && now.Sub(at) < than
}

func (k *Keeper) holding(ctx context.Context, figuresFor time.Duration) []api.Alert {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := &k.last
	fresh := younger(l.figuresAt, k.cfg.Now(), figuresFor)
	if !fresh {
		l.figures = k.gather(ctx)
		l.figuresAt = k.cfg.Now()
	}
	v, now := k.cfg.State.View(), k.cfg.Now()
	if fresh && v.Index() == l.index && younger(l.at, now, lookFor) {
		return l.alerts
	}
	if !younger(l.at, now, forgetAfter) {
		l.alerts, l.members = k.noted(v), nil
	}
	cluster := k.cfg.Cluster()
	found := Conditions(Facts{View: v, Cluster: cluster, Figures: l.figures, Before: l.alerts, Earlier: l.members, Started: k.started, Now: now})
	l.alerts, l.members, l.at, l.index = append([]api.Alert{}, found...), cluster.Members, now, v.Index()
	return l.alerts
}

// gather outlasts its caller: the next one must not get figures in which every server is silent.
func (k *Keeper) gather(ctx context.Context) (f Figures) {
	_ = within.Limit(ctx, figuresWait, func(ctx context.Context) error {
		var wg sync.WaitGroup
		if k.cfg.Usage != nil {
			wg.Go(func() { f.Usage = k.cfg.Usage(ctx, notable) })
		}
		f.Health, f.Certificates = k.cfg.Health(ctx), k.cfg.Certificates()
		wg.Wait()
		return nil
	})
	return f
}

// notable reports whether an instance's figures can matter to an alert. Most instances sleep in little space.
func notable(u api.InstanceUsage) bool { return u.Requests > 0 || u.Quota > 0 && u.Disk >= u.Quota/2 }

// noted returns the alerts that hold according to the stored ledgers.
func (k *Keeper) noted(v *state.View) (all []api.Alert) {
	receivers, _ := k.receiversIn(v)
	for _, r := range receivers {
		for _, e := range k.ledgerIn(v, r).Entries {
			if e.Gone.IsZero() {
				all = append(all, e.Alert)
			}
		}
	}
	return all
}

func (k *Keeper) asNode(ctx context.Context) context.Context {
	return consensus.WithActor(ctx, consensus.Actor{Node: k.cfg.State.ID()})
}

// Problems returns what keeps alerts from being told.
func (k *Keeper) Problems() (problems []api.Health) {
	if why := k.undeclared.Load(); why != nil && *why != "" {
		problems = append(problems, api.Health{About: "alerts", State: "not set", Reason: "the file's [alert] tables are not in effect: " + *why})
	}
	all, err := k.Receivers()
	if err != nil {
		problems = append(problems, api.Health{About: "alerts", State: api.StateFailed, Reason: err.Error()})
	}
	for _, r := range all {
		if s := r.Status; s.Problem != "" {
			problems = append(problems, api.Health{About: "receiver " + r.Name, State: api.StateFailed, Reason: s.Problem, Since: s.FailingSince})
		}
	}
	return problems
}

var failingMetric = prometheus.NewDesc("tenement_alert_receiver_failing", "1 while the last delivery to a receiver has failed.", []string{"receiver"}, nil)

// Describe implements prometheus.Collector.
func (k *Keeper) Describe(to chan<- *prometheus.Desc) {
	to <- failingMetric
	k.messages.Describe(to)
}

// Collect implements prometheus.Collector.
func (k *Keeper) Collect(to chan<- prometheus.Metric) {
	all, _ := k.Receivers() // Problems has the error
	for _, r := range all {
		failing := 0.0
		if r.Status.Problem != "" {
			failing = 1
		}
		to <- prometheus.MustNewConstMetric(failingMetric, prometheus.GaugeValue, failing, r.Name)
	}
	k.messages.Collect(to)
}
