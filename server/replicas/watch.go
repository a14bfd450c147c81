package replicas

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	lookEvery = 500 * time.Millisecond
	lookPause = 20 * time.Millisecond
	// Looking for work takes at most 1/lookShare of a processor.
	lookShare = 50

	// awaitMost bounds the wait for a picture, and markMost the write that calls a replica overdue.
	awaitMost = 10 * time.Second
	markMost  = 2 * time.Second

	retryFirst = 250 * time.Millisecond
	retryMost  = 30 * time.Second
)

// progress is how far the replicas of one instance here have come. Keeper.mu guards it.
type progress struct {
	seen    sighting
	wanted  bool     // a picture is due, whatever the time
	next    *attempt // waits for a sender, or for the end of current
	current *attempt
	empty   bool      // the last attempt found nothing to keep
	behind  time.Time // since when the data may differ from the replica; zero if they don't
	due     time.Time // since when a picture is due; zero if none is
	err     error     // of the last attempt
	backoff time.Duration
	retryAt time.Time
}

// attempt is one picture on its way.
type attempt struct {
	queue   *queue
	awaited bool
	done    chan struct{}
	failed  bool // is set before done is closed
}

// sighting changes whenever the program of an instance has started or ended.
type sighting struct {
	generation uint64
	since      int64
	noData     bool
}

func (p *progress) fallBehind(now time.Time) {
	if p.behind.IsZero() {
		p.behind = now
	}
}

func sightingOf(in *api.Instance, o *api.Observed) sighting {
	return sighting{in.Generation, o.Since.UnixNano(), o.NoData}
}

// observe takes in what has become of an instance, and reports whether its program runs. The caller
// holds mu.
func (k *Keeper) observe(p *progress, in *api.Instance) (live bool) {
	o, _ := k.cfg.Instances.Observed(in.Ref())
	if seen := sightingOf(in, &o); seen != p.seen {
		p.wanted = p.wanted || !o.State.Live() || seen.generation != p.seen.generation || seen.noData != p.seen.noData
		p.seen, p.empty = seen, false
		p.fallBehind(k.cfg.Now())
	}
	return o.State.Live()
}

func (p *progress) isLate(now time.Time) bool { return !p.due.IsZero() && now.Sub(p.due) > lateAfter }

// isDue reports whether the data need a new picture.
func (p *progress) isDue(active bool, every time.Duration, now time.Time) bool {
	return p.wanted || !p.behind.IsZero() && (!active || now.Sub(p.behind) >= every)
}

// watch hands the instances that need a picture to the senders.
func (k *Keeper) watch(ctx context.Context) {
	for {
		v, began := k.cfg.State.View(), time.Now()
		late, watching := k.look()
		pause := min(time.Second, max(lookPause, lookShare*time.Since(began)))
		k.markOverdue(ctx, late...)
		var tick <-chan time.Time
		if watching {
			tick = time.After(lookEvery)
		}
		within.Pause(ctx, pause)
		select {
		case <-v.Changed():
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// markOverdue tells the state that replicas lack changes, so that a failover can say so. It skips those
// that only lack a holder.
func (k *Keeper) markOverdue(ctx context.Context, refs ...api.Ref) {
	var reports []state.ReplicaReport
	v := k.cfg.State.View()
	k.mu.Lock()
	refs = slices.DeleteFunc(refs, func(ref api.Ref) bool { return k.own[ref] == nil || k.own[ref].behind.IsZero() })
	k.mu.Unlock()
	for _, ref := range refs {
		r := recordOf(v, ref)
		if in, _, ok := k.owned(v, ref); ok && r.Picture != "" && !r.Overdue && len(reports) < reportMost {
			r.Overdue, r.Failover = true, nil
			reports = append(reports, reportOf(in, r))
		}
	}
	if len(reports) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markMost)
	defer cancel()
	if err := k.cfg.State.ReportReplicas(ctx, reports); err != nil { // a later look repeats it
		k.cfg.Logger.Debug("replicas not marked as overdue", "error", err)
	}
}

// inUse reports whether any service wants replicas.
func inUse(v *state.View) bool {
	for svc := range v.Services() {
		if svc.StorageReplicas > 0 {
			return true
		}
	}
	return false
}

// owned returns an instance and its service if this node has to replicate its data.
func (k *Keeper) owned(v *state.View, ref api.Ref) (*api.Instance, *api.Service, bool) {
	svc, ok := v.Service(ref.Service)
	if !ok || svc.StorageReplicas == 0 {
		return nil, nil, false
	}
	in, ok := v.Instance(ref)
	return in, svc, ok && in.Node == k.cfg.State.ID() && in.DataAt() == in.Node && in.Observed != nil
}

// look queues the instances that have become due. It returns those whose changes are late, and whether
// this node replicates any.
func (k *Keeper) look() (late []api.Ref, watching bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v := k.cfg.State.View()
	for ref, p := range k.own {
		if _, _, ok := k.owned(v, ref); !ok {
			if delete(k.own, ref); p.next != nil {
				close(p.next.done)
			}
		}
	}
	if !inUse(v) {
		return nil, false
	}
	now, others := k.cfg.Now(), k.candidates(v)
	for in := range v.InstancesOn(k.cfg.State.ID()) {
		_, svc, ok := k.owned(v, in.Ref())
		if !ok {
			continue
		}
		p, r, active := k.progressOf(v, in), recordOf(v, in.Ref()), k.active(in)
		if sightingOf(in, in.Observed) != p.seen {
			k.observe(p, in)
		}
		if active {
			p.fallBehind(now)
		}
		changed := p.isDue(active, svc.ReplicateEvery().Std(), now) || r.Overdue && !p.empty
		if changed && p.isLate(now) {
			late = append(late, in.Ref())
		}
		switch {
		case p.next != nil || p.current != nil:
		case now.Before(p.retryAt) && (len(others) == 0 || !errors.Is(p.err, errFewServers)):
		case !p.empty && k.needsRepair(v, &r, svc.StorageReplicas, others):
			k.ask(k.copies, in.Ref(), false)
		case changed:
			k.ask(k.changes, in.Ref(), false)
		default:
			p.due, p.err = time.Time{}, nil
		}
	}
	return late, len(k.own) > 0
}

// ask returns an attempt that has yet to begin. The caller holds mu.
func (k *Keeper) ask(q *queue, ref api.Ref, awaited bool) *attempt {
	p := k.own[ref]
	if p.due.IsZero() {
		p.due = k.cfg.Now()
	}
	if p.next == nil {
		p.next = &attempt{queue: q, done: make(chan struct{})}
	}
	if p.current == nil && !p.next.awaited {
		p.next.queue.add(ref, awaited)
	}
	p.next.awaited = p.next.awaited || awaited
	return p.next
}

// needsRepair reports whether unchanged data should go to other nodes. A holder that has left for a
// restart keeps its place.
func (k *Keeper) needsRepair(v *state.View, r *api.Replica, want int, others []*api.Node) bool {
	for _, id := range r.Nodes {
		if n, ok := v.Node(id); ok && n.Status == api.NodeLeft {
			others = append(slices.Clip(others), n)
		}
	}
	self, ok := v.Node(k.cfg.State.ID())
	return ok && misplaced(r, want, choose(r, want, self, others))
}

func (k *Keeper) active(in *api.Instance) bool { return !k.cfg.Instances.AtRest(in.Ref()) }

// progressOf returns the progress of an instance. The data of one that is new to this process may
// have changed at any time after the recorded picture. The caller holds mu.
func (k *Keeper) progressOf(v *state.View, in *api.Instance) *progress {
	p := k.own[in.Ref()]
	if p == nil {
		p = &progress{wanted: true, behind: recordOf(v, in.Ref()).TakenAt}
		k.own[in.Ref()] = p
	}
	return p
}

// Changed asks for a picture soon, because something other than the program has used the data.
func (k *Keeper) Changed(ref api.Ref) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p := k.own[ref]; p != nil {
		p.wanted, p.empty = true, false
		p.fallBehind(k.cfg.Now())
		k.catchUp(ref)
	}
}

// Await waits until an instance's replicas have its present data. After a failed attempt or ten seconds,
// it marks them as overdue instead. The sending goes on.
func (k *Keeper) Await(ctx context.Context, ref api.Ref) {
	k.mu.Lock()
	a := k.catchUp(ref)
	k.mu.Unlock()
	if a == nil {
		return
	}
	select {
	case <-a.done:
		if a.failed {
			k.markOverdue(ctx, ref)
		}
	case <-time.After(awaitMost):
		k.markOverdue(ctx, ref)
	case <-ctx.Done():
	}
}

// AwaitAll is Await for all instances here whose replicas may lack changes.
func (k *Keeper) AwaitAll(ctx context.Context) {
	var waits sync.WaitGroup
	defer waits.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	v := k.cfg.State.View()
	for in := range v.InstancesOn(k.cfg.State.ID()) {
		if _, _, ok := k.owned(v, in.Ref()); !ok {
			continue
		}
		if p := k.progressOf(v, in); k.observe(p, in) || !p.behind.IsZero() {
			waits.Go(func() { k.Await(ctx, in.Ref()) })
		}
	}
}

// catchUp returns the attempt that covers an instance's present data; nil if it needs none. The caller
// holds mu.
func (k *Keeper) catchUp(ref api.Ref) *attempt {
	v := k.cfg.State.View()
	in, svc, ok := k.owned(v, ref)
	if !ok {
		return nil
	}
	p, r := k.progressOf(v, in), recordOf(v, ref)
	repair := p.current == nil && k.needsRepair(v, &r, svc.StorageReplicas, k.candidates(v))
	switch live := k.observe(p, in); {
	case repair:
		return k.ask(k.copies, ref, true)
	case live || p.wanted || p.current == nil && !p.behind.IsZero():
		return k.ask(k.changes, ref, true)
	default:
		return p.current
	}
}

// replicate makes the attempt that waits for a sender, if there is one.
func (k *Keeper) replicate(ctx context.Context, ref api.Ref) {
	k.mu.Lock()
	p := k.own[ref]
	if p == nil || p.next == nil || p.current != nil { // Await has queued it a second time
		k.mu.Unlock()
		return
	}
	if in, _, ok := k.owned(k.cfg.State.View(), ref); ok {
		k.observe(p, in)
	}
	a := p.next
	p.current, p.next, p.wanted = a, nil, false
	k.mu.Unlock()

	s := sending{Keeper: k}
	err := s.run(ctx, ref)

	k.mu.Lock()
	defer k.mu.Unlock()
	p.current, a.failed = nil, err != nil
	if close(a.done); p.next != nil {
		p.next.queue.add(ref, p.next.awaited)
	}
	if p.err = err; err != nil {
		if p.backoff == 2*retryFirst { // the third failure in a row
			k.cfg.Logger.Warn("an instance's data are not replicated", "instance", ref, "error", err)
		}
		p.backoff = min(max(retryFirst, 2*p.backoff), retryMost)
		p.wanted, p.retryAt = true, k.cfg.Now().Add(p.backoff)
		return
	}
	if *p = (progress{seen: p.seen, wanted: p.wanted, next: p.next, empty: s.empty}); p.next != nil {
		p.due = k.cfg.Now()
	}
	if s.active || p.wanted {
		p.behind = s.takenAt
	}
}

// Replace calls f, which gives an instance other data. It empties the record first, so that a lost
// node can't bring the replaced data back.
func (k *Keeper) Replace(ctx context.Context, ref api.Ref, f func() error) error {
	if _, _, ok := k.owned(k.cfg.State.View(), ref); !ok {
		return f()
	}
	unlock, err := k.sending.Lock(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	defer k.Changed(ref)
	v := k.cfg.State.View()
	if in, _, ok := k.owned(v, ref); ok {
		if err := k.report(ctx, in, api.Replica{Service: ref.Service, ID: ref.ID, Revision: recordOf(v, ref).Revision}); err != nil {
			return err
		}
	}
	return f()
}
