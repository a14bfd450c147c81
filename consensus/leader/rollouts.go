package leader

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Servers asks the nodes what a rollout has to know, and what is too hot for the state.
type Servers interface {
	// Fetch has a node fetch a bundle in the background, and reports whether the node has it. The
	// error is that of its last attempt.
	Fetch(ctx context.Context, node, bundle string) (fetched bool, err error)
	// Answers returns a node's counts of requests to a service, by [api.Service.Program].
	Answers(ctx context.Context, node, service string) (map[uint64]api.Answers, error)
}

const (
	rollPause  = 100 * time.Millisecond // between two plans while nothing changes but the time
	fetchPause = 25 * time.Millisecond  // between two questions whether a node has the bundle
	askPause   = 250 * time.Millisecond // between other questions
	askTimeout = 5 * time.Second
	// longestGap is how much of the time between two plans counts for a step. A leader that was
	// suspended for longer has watched no trial, and its own instances had no time to start.
	longestGap = 2 * time.Second
)

// rollouts runs the rollouts of one term.
type rollouts struct {
	cfg       Config
	clock     clock
	inquiries map[string]*inquiry // by service
	asking    sync.WaitGroup
	fetched   chan struct{} // holds one: a node has got its bundle
}

// inquiry gathers the facts about one rollout.
type inquiry struct {
	service *api.Service // as it was last seen
	looked  time.Time    // and when
	// retried says that the rollout had halted: the requests of its earlier attempt don't count.
	retried bool
	asked   map[string]context.CancelFunc // by node

	mu    sync.Mutex
	facts rollout.Facts
}

// runRollouts writes the steps of all rollouts, until one can't be stored or ctx ends.
func runRollouts(ctx context.Context, cfg Config, clock clock) error {
	r := &rollouts{cfg: cfg, clock: clock, inquiries: map[string]*inquiry{}, fetched: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	defer r.asking.Wait()
	defer cancel()
	for {
		v := cfg.Cluster.View()
		r.forgetEnded(v)
		var timer <-chan time.Time
		for s := range v.Rolling() {
			now := clock.now()
			if step := rollout.Plan(v, s, now, r.look(ctx, v, s, now)); step != nil {
				if err := r.write(ctx, s, step); err != nil {
					return err
				}
			}
			if s.Rollout.State != api.RolloutHalted {
				timer = time.After(rollPause)
			}
		}
		select {
		case <-v.Changed():
		case <-timer:
		case <-r.fetched:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (r *rollouts) write(ctx context.Context, s *api.Service, step *state.Roll) error {
	if step.Undo || step.State != s.Rollout.State {
		r.cfg.Logger.Warn("a rollout has failed", "service", s.Name, "revision", s.Program(), "reason", step.Reason)
	}
	return r.cfg.Cluster.Roll(ctx, *step)
}

func (r *rollouts) forgetEnded(v *state.View) {
	for name, w := range r.inquiries {
		if s, ok := v.Service(name); !ok || s.Rollout == nil || s.Rollout.Revision != w.service.Rollout.Revision {
			w.stop()
			delete(r.inquiries, name)
		}
	}
}

func (w *inquiry) stop() {
	for _, cancel := range w.asked {
		cancel()
	}
}

// look returns the facts about the rollout of s, and has its targets asked for more.
func (r *rollouts) look(ctx context.Context, v *state.View, s *api.Service, now time.Time) rollout.Facts {
	w, halted := r.inquiries[s.Name], s.Rollout.State == api.RolloutHalted
	if w == nil || halted {
		if w != nil {
			w.stop()
		}
		w = &inquiry{service: s, looked: now, retried: halted, asked: map[string]context.CancelFunc{}}
		w.facts = rollout.Facts{StepSeen: now, TrialSeen: now, Servers: map[string]rollout.Server{}}
		r.inquiries[s.Name] = w
	}
	if !halted && !s.Unbuilt() && r.cfg.Servers != nil {
		r.askTargets(ctx, v, s, w)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	gap := now.Sub(w.looked)
	unwatched := gap - min(max(gap, 0), longestGap)
	w.facts.StepSeen, w.facts.TrialSeen = w.facts.StepSeen.Add(unwatched), w.facts.TrialSeen.Add(unwatched)
	if !s.Rollout.Since.Equal(w.service.Rollout.Since) {
		w.facts.StepSeen = now
	}
	if !s.Rollout.TrialSince.Equal(w.service.Rollout.TrialSince) {
		w.facts.TrialSeen = now
	}
	w.service, w.looked = s, now
	facts := w.facts
	facts.Servers = maps.Clone(facts.Servers)
	return facts
}

// askTargets keeps one goroutine asking each target, so that a slow one delays no other.
func (r *rollouts) askTargets(ctx context.Context, v *state.View, s *api.Service, w *inquiry) {
	gone := maps.Clone(w.asked)
	for _, t := range rollout.Targets(v, s) {
		if delete(gone, t.ID); w.asked[t.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx) //nolint:gosec // inquiry.stop cancels it
		w.asked[t.ID] = cancel
		w.update(t.ID, func(s *rollout.Server) { s.Failure, s.FailingSince = "", time.Time{} }) // from before it was down
		r.asking.Go(func() {
			r.awaitBundle(ctx, w, t.ID, s.RunBundle())
			r.countAnswers(ctx, w, t.ID, s)
		})
	}
	for node, cancel := range gone {
		cancel()
		delete(w.asked, node)
	}
}

func (w *inquiry) update(node string, change func(*rollout.Server)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.facts.Servers[node]
	change(&s)
	w.facts.Servers[node] = s
}

// awaitBundle returns when a node has the bundle, if there is one, or when ctx ends.
func (r *rollouts) awaitBundle(ctx context.Context, w *inquiry, node, bundle string) {
	for wait := time.Duration(0); bundle != "" && pause(ctx, wait) == nil; {
		one, cancel := context.WithTimeout(ctx, askTimeout)
		fetched, err := r.cfg.Servers.Fetch(one, node, bundle)
		cancel()
		w.update(node, func(s *rollout.Server) {
			if err != nil && s.FailingSince.IsZero() {
				s.FailingSince = r.clock.now()
			}
			if s.Fetched, s.Failure, wait = fetched, "", fetchPause; err != nil {
				s.Failure, wait = err.Error(), askPause
			}
		})
		if fetched {
			select {
			case r.fetched <- struct{}{}:
			default:
			}
			return
		}
	}
}

// countAnswers keeps a node's counts up to date until ctx ends.
func (r *rollouts) countAnswers(ctx context.Context, w *inquiry, node string, s *api.Service) {
	var earlier api.Answers
	for first, wait := true, time.Duration(0); pause(ctx, wait) == nil; wait = askPause {
		one, cancel := context.WithTimeout(ctx, askTimeout)
		all, err := r.cfg.Servers.Answers(one, node, s.Name)
		cancel()
		if err != nil {
			continue // the leader's probes decide whether it is down
		}
		now, counted := all[s.Program()]
		switch {
		case first && w.retried:
			earlier = now
		case now.Total < earlier.Total || now.Failed < earlier.Failed: // the node has restarted
			earlier = api.Answers{}
		}
		if first = false; counted {
			all[s.Program()] = api.Answers{Total: now.Total - earlier.Total, Failed: now.Failed - earlier.Failed}
		}
		w.update(node, func(s *rollout.Server) { s.Answers = all })
	}
}
