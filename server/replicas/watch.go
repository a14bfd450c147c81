package replicas

import (
	"context"
	"maps"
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

	retryFirst = 250 * time.Millisecond
	retryMost  = 30 * time.Second
)

// progress is how far the replicas of one instance here have come. Keeper.mu guards it.
type progress struct {
	seen    sighting
	wanted  bool      // a picture is due, whatever the time
	queued  bool      // a sender has it, or will
	empty   bool      // the last attempt found nothing to keep
	behind  time.Time // since when the data may differ from the replica; zero if they don't
	due     time.Time // since when a picture is due; zero if none is
	err     error     // of the last attempt
	backoff time.Duration
	retryAt time.Time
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

// observe takes in the last report of an instance, and whether anything of it runs.
func (p *progress) observe(in *api.Instance, active bool, now time.Time) {
	seen := sighting{in.Generation, in.Observed.Since.UnixNano(), in.Observed.NoData}
	if seen != p.seen {
		p.wanted = p.wanted || !in.State().Live() || seen.generation != p.seen.generation || seen.noData != p.seen.noData
		p.seen, p.empty = seen, false
		p.fallBehind(now)
	}
	if active {
		p.fallBehind(now)
	}
}

// isDue reports whether the data need a new picture.
func (p *progress) isDue(active bool, every time.Duration, now time.Time) bool {
	return p.wanted || !p.behind.IsZero() && (!active || now.Sub(p.behind) >= every)
}

// watch hands the instances that need a picture to senders, oldest first. Whole copies have their own
// senders, so the repairs after the loss of a node hold up no changes.
func (k *Keeper) watch(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	send := func(q *queue, refs []api.Ref) {
		for range q.add(refs) {
			senders.Go(func() {
				for ref, ok := q.next(); ok && ctx.Err() == nil; ref, ok = q.next() {
					k.Flush(ctx, ref)
					k.update(ref, func(p *progress) { p.queued = false })
				}
			})
		}
	}
	changes, copies := &queue{most: changesAtOnce}, &queue{most: copiesAtOnce}
	for {
		v, began := k.cfg.State.View(), time.Now()
		changed, whole, watching := k.look(v)
		send(changes, changed)
		send(copies, whole)
		var tick <-chan time.Time
		if watching {
			tick = time.After(lookEvery)
		}
		within.Pause(ctx, min(time.Second, max(lookPause, lookShare*time.Since(began))))
		select {
		case <-v.Changed():
		case <-k.kick:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// queue holds the instances that wait for a sender.
type queue struct {
	most int // senders

	mu      sync.Mutex
	refs    []api.Ref
	senders int
}

// add returns how many senders the caller has to start.
func (q *queue) add(refs []api.Ref) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.refs = append(q.refs, refs...)
	more := min(len(refs), q.most-q.senders)
	q.senders += more
	return more
}

// next returns false when the calling sender has to end.
func (q *queue) next() (ref api.Ref, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.refs) == 0 {
		q.refs = nil
		q.senders--
		return ref, false
	}
	ref, q.refs = q.refs[0], q.refs[1:]
	return ref, true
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

// look returns the instances that have become due, and whether this node replicates any.
func (k *Keeper) look(v *state.View) (changed, whole []api.Ref, watching bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.own, func(ref api.Ref, _ *progress) bool { _, _, ok := k.owned(v, ref); return !ok })
	self, ok := v.Node(k.cfg.State.ID())
	if !ok || !inUse(v) {
		return nil, nil, false
	}
	now, others := k.cfg.Now(), k.candidates(v)
	for in := range v.InstancesOn(self.ID) {
		_, svc, ok := k.owned(v, in.Ref())
		if !ok {
			continue
		}
		p, r, active := k.progressOf(v, in), recordOf(v, in.Ref()), k.active(in)
		if p.observe(in, active, now); p.queued || now.Before(p.retryAt) {
			continue
		}
		repair := !p.empty && needsRepair(v, &r, svc.StorageReplicas, self, others)
		if !p.isDue(active, svc.ReplicateEvery().Std(), now) && !repair {
			p.due, p.err = time.Time{}, nil
			continue
		}
		if p.queued = true; p.due.IsZero() {
			p.due = now
		}
		if repair {
			whole = append(whole, in.Ref())
		} else {
			changed = append(changed, in.Ref())
		}
	}
	return changed, whole, len(k.own) > 0
}

// needsRepair reports whether unchanged data should go to other nodes. A holder that has left for a
// restart keeps its place.
func needsRepair(v *state.View, r *api.Replica, want int, self *api.Node, others []*api.Node) bool {
	for _, id := range r.Nodes {
		if n, ok := v.Node(id); ok && n.Status == api.NodeLeft {
			others = append(slices.Clip(others), n)
		}
	}
	return misplaced(r, want, choose(r, want, self, others))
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

func (k *Keeper) update(ref api.Ref, change func(*progress)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p := k.own[ref]; p != nil {
		change(p)
	}
}

// Changed asks for a picture soon, because something other than the program has used the data.
func (k *Keeper) Changed(ref api.Ref) {
	k.update(ref, func(p *progress) {
		p.wanted, p.empty = true, false
		p.fallBehind(k.cfg.Now())
		select {
		case k.kick <- struct{}{}:
		default:
		}
	})
}

// Flush makes one attempt to bring an instance's replicas up to date. A failure is tried again later.
func (k *Keeper) Flush(ctx context.Context, ref api.Ref) {
	unlock, err := k.sending.Lock(ctx, ref)
	if err != nil {
		return
	}
	defer unlock()
	v := k.cfg.State.View()
	in, svc, ok := k.owned(v, ref)
	if !ok {
		return
	}
	k.mu.Lock()
	p := k.progressOf(v, in)
	p.observe(in, false, k.cfg.Now())
	p.wanted = false
	k.mu.Unlock()

	s := sending{Keeper: k, in: in, want: svc.StorageReplicas, record: recordOf(v, ref), takenAt: k.cfg.Now(), active: k.active(in)}
	err = s.run(ctx)

	k.mu.Lock()
	defer k.mu.Unlock()
	if p.err = err; err != nil {
		if p.backoff == 2*retryFirst { // the third failure in a row
			k.cfg.Logger.Warn("an instance's data are not replicated", "instance", ref, "error", err)
		}
		p.backoff = min(max(retryFirst, 2*p.backoff), retryMost)
		p.wanted, p.retryAt = true, k.cfg.Now().Add(p.backoff)
		return
	}
	*p = progress{seen: p.seen, wanted: p.wanted, queued: p.queued, empty: s.empty}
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
