package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	firstRetry, lastRetry = 2 * time.Second, 5 * time.Minute
	saveWait              = 2 * time.Second
	saveAgain             = 10 * time.Second
	declareAgain          = 5 * time.Second
)

// duty is what couriers tell, and where they keep their ledgers. The leader has one duty, and every
// server another for the time without a leader.
type duty interface {
	load(v *state.View, r receiver) ledger
	save(ctx context.Context, r receiver, l *ledger) error
	holding(ctx context.Context, l *ledger, figuresFor time.Duration) []api.Alert
	// others returns the alerts that an Alertmanager must not forget, although this duty has not told them.
	others(v *state.View, r receiver) []entry
}

// Lead tells the receivers of alerts, until ctx ends with this node's leadership.
func (k *Keeper) Lead(ctx context.Context) {
	k.mu.Lock()
	k.last.at = time.Time{} // what the last leader has told counts, not what this server has seen
	k.mu.Unlock()
	k.dispatch(ctx, leading{k})
}

// Run tells the receivers when there is no leader, and repeats a Declare that has failed.
func (k *Keeper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for k.undeclared.Load() != nil && within.Pause(ctx, declareAgain) {
			k.Declare(ctx)
		}
	})
	k.dispatch(ctx, surviving{k})
}

// dispatch keeps one courier running for each receiver, so a slow receiver holds up no other.
func (k *Keeper) dispatch(ctx context.Context, d duty) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[string]context.CancelFunc{}
	for {
		v := k.cfg.State.View()
		all, err := k.receiversIn(v) // Problems has the error
		for _, r := range all {
			if running[r.Name] == nil {
				ctx, cancel := context.WithCancel(ctx)
				running[r.Name] = cancel
				wg.Go(func() { (&courier{Keeper: k, duty: d}).run(ctx, r.Name) })
			}
		}
		for name, cancel := range running {
			if _, ok := find(all, name); !ok && err == nil {
				cancel()
				delete(running, name)
				k.messages.DeletePartialMatch(map[string]string{"receiver": name})
			}
		}
		if !within.Pause(ctx, tick/4) {
			return
		}
		select {
		case <-v.Changed():
		case <-ctx.Done():
			return
		}
	}
}

// courier serves one receiver. Its ledger in memory counts: a full disk must not repeat a message.
type courier struct {
	*Keeper
	duty     duty
	ledger   ledger
	revision uint64 // of the receiver

	pause    time.Duration // after the last failure
	failedAt time.Time
	unsaved  bool
	savedAt  time.Time // of the last attempt, if that has failed
	// moved says that alerts have come or gone since notedAt. That is stored saveAgain apart.
	moved   bool
	notedAt time.Time
}

func (c *courier) run(ctx context.Context, name string) {
	for again := true; again; again = within.Pause(ctx, tick) {
		v := c.cfg.State.View()
		if r, err := c.receiverIn(v, name); err == nil {
			c.round(ctx, v, r)
		}
	}
}

func (c *courier) round(ctx context.Context, v *state.View, r receiver) {
	l := &c.ledger
	if l.Audience != r.Audience {
		*l = c.duty.load(v, r)
	}
	if c.revision != r.Revision { // somebody may have mended it
		c.revision, c.pause = r.Revision, 0
	}
	m, due := c.look(ctx, r, figuresForReceivers)
	if due { // the figures may be too old for a claim
		m, due = c.look(ctx, r, figuresForMessages)
	}
	if l.idle() && l.Status.Problem != "" { // nothing is left to deliver
		l.Status, c.unsaved = api.ReceiverStatus{DeliveredAt: l.Status.DeliveredAt}, true
	}
	if due && ctx.Err() == nil {
		if r.Type == api.ReceiverAlertmanager {
			m.Still = append(m.Still, c.duty.others(v, r)...)
		}
		c.deliver(ctx, r, m)
	}
	now := c.cfg.Now()
	c.unsaved = c.unsaved || c.moved && !younger(c.notedAt, now, saveAgain) && ctx.Err() == nil
	if !c.unsaved || younger(c.savedAt, now, saveAgain) {
		return
	}
	if c.moved {
		c.moved, c.notedAt = false, now
	}
	// A server that stops still notes what it has just told.
	err := within.Limit(ctx, saveWait, func(ctx context.Context) error { return c.duty.save(ctx, r, l) })
	if c.unsaved = err != nil; c.unsaved {
		c.savedAt = now
		c.cfg.Logger.Warn("what a receiver was told is not stored yet: another server may tell it again", "receiver", r.Name, "error", err)
	}
}

// look brings the ledger up to date, and returns the message that may be sent now.
func (c *courier) look(ctx context.Context, r receiver, figuresFor time.Duration) (m message, due bool) {
	holding := c.duty.holding(ctx, &c.ledger, figuresFor)
	v, now := c.cfg.State.View(), c.cfg.Now()
	if c.ledger.observe(r, holding, func(a api.Alert) ending { return endOf(v, a) }, now) {
		c.moved = true
	}
	m, due = c.ledger.next(r, now)
	return m, due && !younger(c.failedAt, now, c.pause)
}

func (c *courier) deliver(ctx context.Context, r receiver, m message) {
	err := c.send(ctx, r, m)
	_, partly := errors.AsType[partlyError](err)
	switch now := c.cfg.Now(); {
	case err == nil || partly:
		if c.pause = 0; c.ledger.delivered(r, now) {
			c.unsaved = true
			c.cfg.Logger.Info("alerts are told", "receiver", r.Name, "started", len(m.Started), "ended", len(m.Ended)+len(m.Missed), "still", len(m.Still))
		}
		if partly { // another attempt would reach the others twice
			c.ledger.failed(err.Error(), now)
			c.cfg.Logger.Warn("some addresses of a receiver have not got its alerts", "receiver", r.Name, "error", err)
		}
	case ctx.Err() == nil:
		c.pause, c.failedAt = min(max(2*c.pause, firstRetry), lastRetry), now
		c.unsaved = c.ledger.failed(err.Error(), now) || c.unsaved
		c.cfg.Logger.Warn("a receiver has not taken its alerts", "receiver", r.Name, "error", err, "retry_in", c.pause)
	}
}

// endView is what endOf reads of the state.
type endView interface {
	Nodes() iter.Seq[*api.Node]
	Service(name string) (*api.Service, bool)
	Instance(ref api.Ref) (*api.Instance, bool)
}

// endOf reads the end of an alert that does not hold. Nobody may have looked at that moment.
func endOf(v endView, a api.Alert) (end ending) {
	switch a.Kind {
	case api.AlertServerDown, api.AlertQuorumAtRisk:
		for n := range v.Nodes() {
			if n.Reachable() && (a.Node == "" || a.Node == n.Name) && n.StatusSince.After(end.at) {
				end.at = n.StatusSince
			}
		}
	case api.AlertInstanceFailed:
		in, exists := v.Instance(api.Ref{Service: a.Service, ID: a.ID})
		s, ok := v.Service(a.Service)
		if !ok || !exists || in.Desired == api.DesiredStopped {
			break
		}
		end.calm = s.RestartWindow.Std() // a program that crashes again within it is still in the same loop
		if o := in.Observed; o != nil && slices.Contains([]api.State{api.StateRunning, api.StateDegraded, api.StateAsleep}, o.State) {
			end.at = o.Since
		}
	}
	return end
}

// leading is the leader's duty: all alerts, with ledgers in the state.
type leading struct{ *Keeper }

// ledgerIn returns an empty ledger in the place of one that can't be read, or is of another audience.
func (k *Keeper) ledgerIn(v *state.View, r receiver) (l ledger) {
	if err := k.cfg.Sealed.Load(v, ledgerPrefix+r.Name, &l); err != nil || l.Audience != r.Audience {
		return ledger{Audience: r.Audience}
	}
	return l
}

func (d leading) load(v *state.View, r receiver) ledger { return d.ledgerIn(v, r) }

func (d leading) save(ctx context.Context, r receiver, l *ledger) error {
	v := d.cfg.State.View()
	if _, err := d.receiverIn(v, r.Name); api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	return d.cfg.Sealed.Store(d.asNode(ctx), v, ledgerPrefix+r.Name, l)
}

func (d leading) holding(ctx context.Context, _ *ledger, figuresFor time.Duration) []api.Alert {
	all := d.Keeper.holding(ctx, figuresFor)
	if len(all) > 0 && all[0].Kind == api.AlertQuorumLost { // of a look before the election
		return all[1:]
	}
	return all
}

func (leading) others(*state.View, receiver) []entry { return nil }

// surviving is every server's duty: quorum_lost, with ledgers on its own disk.
type surviving struct{ *Keeper }

func (d surviving) file(r receiver) string { return filepath.Join(d.cfg.Dir, r.Name+".json") }

func (d surviving) load(_ *state.View, r receiver) (l ledger) {
	text, err := os.ReadFile(d.file(r))
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.cfg.Logger.Warn("this server forgets whether it has told of a lost quorum", "receiver", r.Name, "error", err)
	}
	if err != nil || l.Audience != r.Audience {
		return ledger{Audience: r.Audience}
	}
	return l
}

func (d surviving) save(_ context.Context, r receiver, l *ledger) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.cfg.Dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(d.file(r), text, 0o600)
}

func (d surviving) holding(_ context.Context, l *ledger, _ time.Duration) []api.Alert {
	if _, stale := d.cfg.State.Stale(); !stale {
		return nil
	}
	cluster := d.cfg.Cluster()
	lost := quorumLost(&cluster, d.started)
	if l.idle() && (d.cfg.Now().Sub(lost.Since) < electionTime || !speaks(&cluster)) {
		return nil
	}
	return []api.Alert{lost}
}

func (d surviving) others(v *state.View, r receiver) []entry {
	if _, stale := d.cfg.State.Stale(); !stale {
		return nil
	}
	return slices.DeleteFunc(d.ledgerIn(v, r).Entries, func(e entry) bool { return !e.Told || e.Ended })
}

// speaks reports whether this server tells of a lost quorum: it has the lowest id of those that it sees.
func speaks(c *api.ClusterStatus) bool {
	return !slices.ContainsFunc(c.Members, func(m api.Member) bool { return m.ID < c.Node && m.Gossip == "alive" })
}
