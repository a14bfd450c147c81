package route

import (
	"context"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Open lets requests flow to the instance at ep. It changes nothing if the gate is open at the same
// endpoint; if it is open at another one, the connections there are dropped.
func (r *Router) Open(ref api.Ref, ep api.Endpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open(r.target(ref), ep, nil)
}

func (r *Router) open(t *Target, ep api.Endpoint, counts *tally) {
	if b := t.backend.Load(); b != nil && b.Endpoint == ep {
		b.tally.Store(counts)
		return
	}
	b := newBackend(ep)
	b.tally.Store(counts)
	t.ended.Store(r.since(r.now())) // the idle time starts now
	if old := t.backend.Swap(b); old != nil {
		old.close()
	}
	t.setState(Open)
}

// Sleep closes the gate: the next request wakes the instance.
func (r *Router) Sleep(ref api.Ref) { r.shut(ref, Asleep) }

// Down closes the gate of an instance that can't serve for now: its own requests wait, weighted
// traffic goes elsewhere.
func (r *Router) Down(ref api.Ref) { r.shut(ref, Down) }

// Hold closes the gate of an instance that is desired to be stopped: its requests are refused.
func (r *Router) Hold(ref api.Ref) { r.shut(ref, Held) }

func (r *Router) shut(ref api.Ref, s State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t, ok := r.find(ref); ok {
		t.shut(s)
		r.prune(t)
	}
}

// TryClose closes the gate as asleep if no request is open and none has ended within idle. Otherwise it
// returns how long to wait before trying again. The gate of an unknown instance counts as closed.
func (r *Router) TryClose(ref api.Ref, idle time.Duration) (wait time.Duration, closed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t, ok := r.find(ref)
	if !ok {
		return 0, true
	}
	return t.tryClose(idle)
}

// Drain waits until no request of the instance is open. It does not close the gate: to keep the number at
// zero, close the gate first.
func (r *Router) Drain(ctx context.Context, ref api.Ref) error {
	r.mu.Lock()
	t, ok := r.find(ref)
	if !ok {
		r.mu.Unlock()
		return nil
	}
	ch, ok := r.drains[t]
	if !ok {
		ch = make(chan struct{})
		r.drains[t] = ch
		t.word.Or(drainFlag)
		// The last request may have ended before the flag was set, and would not end the drain then.
		r.endDrain(t)
	}
	r.mu.Unlock()
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("drain instance %s: %d requests open: %w", ref, t.InFlight(), context.Cause(ctx))
	}
}

// drained is called when the last open request of a drained target has ended.
func (r *Router) drained(t *Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endDrain(t)
}

func (r *Router) endDrain(t *Target) {
	ch, ok := r.drains[t]
	if !ok || t.InFlight() > 0 {
		return
	}
	t.word.And(^uint64(drainFlag))
	delete(r.drains, t)
	close(ch)
	r.prune(t)
}

// IsOpen reports whether requests for the instance flow at this moment.
func (r *Router) IsOpen(ref api.Ref) bool {
	t, ok := r.find(ref)
	return ok && t.State() == Open
}

// InFlight returns the number of open requests of an instance.
func (r *Router) InFlight(ref api.Ref) int {
	if t, ok := r.find(ref); ok {
		return t.InFlight()
	}
	return 0
}

// Idle returns how long an instance with an open gate has had no request; 0 for any other.
func (r *Router) Idle(ref api.Ref) time.Duration {
	t, ok := r.find(ref)
	if !ok || t.State() != Open || t.InFlight() > 0 {
		return 0
	}
	return max(0, time.Duration(r.since(r.now())-t.ended.Load()))
}

// Progress returns how many pieces of bodies the requests of an instance on this node have moved since its
// gate was opened, and when a request last ended, relative to a fixed time.
func (r *Router) Progress(ref api.Ref) (moved uint64, ended time.Duration) {
	t, ok := r.find(ref)
	if !ok {
		return 0, 0
	}
	if b := t.backend.Load(); b != nil {
		moved = b.Moved.Load()
	}
	return moved, time.Duration(t.ended.Load())
}

// LastRequest returns when the instance last had a request open: now if it has one, the
// zero time if it had none since its gate was first opened.
func (r *Router) LastRequest(ref api.Ref) time.Time {
	t, ok := r.find(ref)
	if !ok {
		return time.Time{}
	}
	if t.InFlight() > 0 {
		return r.now()
	}
	if ended := t.ended.Load(); ended != 0 {
		return r.base.Add(time.Duration(ended))
	}
	return time.Time{}
}
