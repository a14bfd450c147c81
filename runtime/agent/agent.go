// Package agent converges the instances that are placed on this node: it starts, wakes,
// watches, restarts, puts to sleep and stops them. Each has a supervisor of its own: a pure
// state machine (machine.go) and the goroutine that drives it.
//
// An instance without a process has no supervisor, so that sleepers cost nothing.
// DESIGN.md gives the reasons.
package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/ports"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/slots"
	"github.com/tenement-fleet/tenement/runtime/agent/users"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// Agent runs this node's instances.
type Agent struct {
	cfg       Config
	data      *os.Root // DataDir
	records   *records.File
	ephemeral ephemeralMarks
	transfers *transfers
	changes   *changes
	ports     *ports.Allocator
	starts    *slots.Slots // concurrent starts
	fetches   *slots.Slots // concurrent fetches of data
	reports   *reports
	rolls     *rolls
	pauses    pauses
	images    images
	stills    stills
	commands  commands
	stirs     stirs
	metrics   *metrics
	users     *users.Users
	// shortages bounds how often the log says that ten itself lacks something.
	shortages rate.Sometimes
	worked    sync.Map // api.Isolation: levels that have worked here
	noted     sync.Map // service name: what checkStart found last
	programs  sync.Map // service name: the path of its program at the last start

	//nolint:containedctx // the life of every goroutine that the agent owns
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	recovered chan struct{} // closed once every process that there was is known

	mu          sync.Mutex
	leaving     bool // no new supervisors: see StopAll
	closed      bool
	supervisors map[api.Ref]*supervisor
}

// New returns an agent that has not looked at anything yet; see [Agent.Recover].
func New(cfg Config) (*Agent, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	for _, dir := range []string{cfg.DataDir, cfg.RunDir, cfg.SocketDir} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("create agent: %w", err)
		}
	}
	a := &Agent{
		cfg:         cfg,
		ports:       ports.New(),
		starts:      slots.New(cfg.MaxStarts, max(1, cfg.MaxStarts-max(1, cfg.MaxStarts/4))),
		fetches:     slots.New(fetchesAtOnce, fetchesAtOnce),
		shortages:   rate.Sometimes{Interval: 10 * time.Second},
		reports:     newReports(cfg.Reporter, cfg.Logger),
		rolls:       &rolls{queues: make(map[string][]api.Ref)},
		pauses:      pauses{all: make(map[api.Ref]*pause)},
		supervisors: make(map[api.Ref]*supervisor),
		recovered:   make(chan struct{}),
	}
	if err := a.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("create agent: %w", err), a.closeFiles())
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.wg.Go(func() { a.reports.run(a.ctx) })
	return a, nil
}

func (a *Agent) open() (err error) {
	if a.data, err = os.OpenRoot(a.cfg.DataDir); err != nil {
		return err
	}
	if a.records, err = records.Open(a.cfg.RunDir); err != nil {
		return err
	}
	if a.ephemeral, err = openEphemeralMarks(a.cfg.RunDir); err != nil {
		return err
	}
	if a.stills.marked, err = openMarks(a.cfg.RunDir, ".frozen", false); err != nil {
		return err
	}
	if a.cfg.Storage == nil {
		a.cfg.Storage = plainStorage{a}
	}
	if a.transfers, err = openTransfers(a.cfg.RunDir, a.data, a.cfg.Storage); err != nil {
		return err
	}
	a.transfers.sent.stamp = a.cfg.LastFailover
	if a.changes, err = openChanges(a.cfg.RunDir, a.cfg.MaxStarts); err != nil {
		return err
	}
	if a.users, err = users.Open(a.cfg.RunDir, a.data, a.cfg.DataDir); err != nil {
		return err
	}
	a.metrics, err = newMetrics(a)
	return err
}

func (a *Agent) closeFiles() error {
	var errs []error
	if a.data != nil {
		errs = append(errs, a.data.Close())
	}
	if a.records != nil {
		errs = append(errs, a.records.Close())
	}
	return errors.Join(errs...)
}

// Changed has the agent look at an instance's assignment, which has changed, appeared or vanished. It
// may be called too often, and returns at once.
func (a *Agent) Changed(ref api.Ref) {
	a.reviewCommands(ref)
	if asg, ok := a.cfg.Specs.Assignment(ref); ok {
		a.converge(ref, asg)
	} else {
		a.vanished(ref)
	}
}

// converge makes an instance what its assignment says.
func (a *Agent) converge(ref api.Ref, asg api.Assignment) {
	a.changes.review(ref, asg.Service)
	if !asg.Leaving && a.dataOn(asg.Instance) == "" {
		a.logError("data still marked as sent", ref, a.transfers.sent.set(ref, false))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.supervisors[ref]
	if s == nil {
		if !a.isRecovered() { // its process may not be known yet; Recover comes back to it
			return
		}
		if asg.Service.Persist() {
			a.logError("data still marked as ephemeral", ref, a.ephemeral.marked.set(ref, false))
		}
		if asg.Leaving {
			return // there is nothing left to go on with
		}
		if o := a.lastObserved(ref, asg.Instance); a.dataOn(asg.Instance) == "" && asDesired(asg, o) {
			a.moveGate(ref, gateAtRest(asg, o), api.Endpoint{})
			return
		}
		s = a.supervise(ref, asg)
	}
	if s != nil {
		s.post(s.sync)
	}
}

// vanished removes what there is of an instance that is not assigned any more.
func (a *Agent) vanished(ref api.Ref) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.supervisors[ref]
	if s == nil {
		a.reports.forget(ref)
		if !a.ephemeral.any(ref) && !a.transfers.has(ref) && !a.has(dataPath(ref), tree.LayerDir) {
			a.logError("socket not removed", ref, a.removeSocketDir(ref))
			return
		}
		s = a.supervise(ref, api.Assignment{Service: removedService(ref, a.ephemeral.any(ref))})
	}
	if s != nil {
		s.post(s.sync)
	}
}

func (a *Agent) logError(what string, ref api.Ref, err error) {
	if err != nil {
		a.cfg.Logger.Error(what, "instance", ref, "error", err)
	}
}

// supervise returns a new supervisor of an instance without a process; nil when the
// agent is closing. a.mu is held, and there is none yet.
func (a *Agent) supervise(ref api.Ref, asg api.Assignment) *supervisor {
	if a.closed || a.leaving {
		return nil
	}
	s := newSupervisor(a, ref, asg)
	a.supervisors[ref] = s
	a.moveGate(ref, s.m.gate(), api.Endpoint{}) // nobody may have moved it since ten was started
	a.wg.Go(s.execute)
	return s
}

// lastObserved returns the freshest observation of an instance without a supervisor.
func (a *Agent) lastObserved(ref api.Ref, i *api.Instance) *api.Observed {
	if o, ok := a.reports.latest(ref); ok {
		return &o
	}
	if i == nil {
		return nil
	}
	return i.Observed
}

// observedNow is lastObserved with the present assignment. It reads the reports first: a report leaves
// them once the state has it, so an assignment that was read earlier may lack it too.
func (a *Agent) observedNow(ref api.Ref) *api.Observed {
	if o, ok := a.reports.latest(ref); ok {
		return &o
	}
	if asg, _ := a.cfg.Specs.Assignment(ref); asg.Instance != nil {
		return asg.Instance.Observed
	}
	return nil
}

// Observed returns the freshest local knowledge of an instance; false when it was never
// observed.
func (a *Agent) Observed(ref api.Ref) (api.Observed, bool) {
	a.mu.Lock()
	s := a.supervisors[ref]
	a.mu.Unlock()
	if s != nil {
		if o := s.observed.Load(); o != nil {
			return *o.Clone(), true
		}
	}
	if o := a.observedNow(ref); o != nil {
		return *o.Clone(), true
	}
	return api.Observed{}, false
}

// Restart stops the instance, if it runs, starts it, and returns when it accepts connections. Errors
// are those of [Agent.Wake].
func (a *Agent) Restart(ctx context.Context, ref api.Ref) error {
	return a.ask(ctx, ref, onRestart)
}

// Sleep puts the instance to sleep for a user, whether or not it is idle. Data that do not persist are
// removed. Sleep returns when the instance's process is gone. The next request wakes the instance,
// whatever is desired.
func (a *Agent) Sleep(ctx context.Context, ref api.Ref) error {
	return a.ask(ctx, ref, onStop)
}

// ask puts an event to the instance's supervisor and waits for the answer.
func (a *Agent) ask(ctx context.Context, ref api.Ref, ev event) error {
	select {
	case <-a.recovered: // or it might be started beside a process that is not known yet
	case <-ctx.Done():
		return api.Errorf(api.CodeTimeout, "%s %s: %w", ev, ref, context.Cause(ctx))
	case <-a.ctx.Done():
		return errClosing(ref)
	}
	t := &ticket{ctx: ctx, answer: make(chan error, 1)}
	if err := a.post(ref, func(s *supervisor) { s.ask(t, ev) }); err != nil {
		return err
	}
	select {
	case err := <-t.answer:
		return err
	case <-ctx.Done():
		return api.Errorf(api.CodeTimeout, "%s %s: %w", ev, ref, context.Cause(ctx))
	case <-a.ctx.Done():
		return errClosing(ref)
	}
}

func (a *Agent) isRecovered() bool {
	select {
	case <-a.recovered:
		return true
	default:
		return false
	}
}

// post has the instance's supervisor do f, a new one if there is none.
func (a *Agent) post(ref api.Ref, f func(*supervisor)) error {
	asg, ok := a.cfg.Specs.Assignment(ref)
	if !ok {
		return api.Errorf(api.CodeNotFound, "no instance %s here", ref)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.supervisors[ref]
	if s == nil {
		s = a.supervise(ref, asg)
	}
	if s == nil {
		return errClosing(ref)
	}
	s.post(func() { f(s) })
	return nil
}

// AtRest reports whether nothing of an instance runs here, or is about to: its data may
// be read.
func (a *Agent) AtRest(ref api.Ref) bool {
	if !a.isRecovered() {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.supervisors[ref] == nil && !a.commands.any(ref) && !a.changes.trying(ref)
}

func errClosing(ref api.Ref) error {
	return api.Errorf(api.CodeUnavailable, "%s: ten is shutting down", ref)
}

// Close lets go of every instance; all keep running. It waits, at most until ctx ends,
// for what the agent had begun, and hands over the last observations.
func (a *Agent) Close(ctx context.Context) error {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return nil
	}
	a.closed = true
	a.mu.Unlock()

	a.cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.wg.Wait()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		return fmt.Errorf("close agent: %w", context.Cause(ctx))
	}
	a.ports.Close()
	a.reports.flush(ctx)
	a.metrics.unregister(a.cfg.Registerer)
	if err := a.closeFiles(); err != nil {
		return fmt.Errorf("close agent: %w", err)
	}
	return nil
}
