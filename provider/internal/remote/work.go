package remote

import (
	"context"
	"sync"
	"time"
)

// work counts the changes of this provider that the apply has under way. Terraform begins each
// change as soon as those that it depends on are done. So a change that waits for another one of
// the same apply waits in vain once nothing else is under way.
type work struct {
	mu    sync.Mutex
	count [2]int       // changes under way: all, and those that remove nothing
	since [2]time.Time // when these counts last changed
}

// The indexes of the counts.
const (
	anyChange = iota
	putsOnly
)

func (w *work) add(n int, puts bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for i := range w.count {
		if i == anyChange || puts {
			w.count[i] += n
			w.since[i] = now
		} else if w.since[i].IsZero() {
			w.since[i] = now // the apply begins
		}
	}
}

func (w *work) quiet(of int, long time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count[of] == 0 && time.Since(w.since[of]) >= long
}

// begun reports whether there was any change: then this is an apply, not a plan.
func (w *work) begun() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.since[anyChange].IsZero()
}

// Plan counts the planning of a change until done is called. In an apply Terraform plans each
// change again just before it makes it, so the change is under way by then.
func (r *Remote) Plan() (done func()) {
	if r == nil || !r.work.begun() {
		return func() {}
	}
	r.work.add(1, true)
	return func() { r.work.add(-1, true) }
}

type changeKey struct{}

// change is a change that Terraform makes through the provider.
type change struct {
	remote *Remote
	puts   bool
}

// Begin counts a change until done is called. Puts says that it removes nothing. The context is for
// everything that belongs to the change.
func (r *Remote) Begin(ctx context.Context, puts bool) (_ context.Context, done func()) {
	if r == nil {
		return ctx, func() {}
	}
	r.work.add(1, puts)
	return context.WithValue(ctx, changeKey{}, &change{r, puts}), func() { r.work.add(-1, puts) }
}

// changing returns the change that a context belongs to, nil for none.
func changing(ctx context.Context) *change {
	c, _ := ctx.Value(changeKey{}).(*change)
	return c
}

// pause leaves a change out of the count while it waits for others, until resume is called.
func (c *change) pause() (resume func()) {
	c.remote.work.add(-1, c.puts)
	return func() { c.remote.work.add(1, c.puts) }
}

// quiet reports whether no change has been under way for so long, paused ones aside. With
// putsOnly it ignores removals.
func (c *change) quiet(of int, long time.Duration) bool { return c.remote.work.quiet(of, long) }

// InVain is for a change that waits for others of the same apply; the context is the change's. Vain
// reports whether it waits in vain, as nothing else has been under way for so long. The change is
// paused until resume is called.
func InVain(ctx context.Context, long time.Duration) (vain func() bool, resume func()) {
	c := changing(ctx)
	if c == nil {
		return func() bool { return false }, func() {}
	}
	return func() bool { return c.quiet(anyChange, long) }, c.pause()
}

// Offer is an object that one resource leaves to another of the same name: the resource was
// renamed.
type Offer struct {
	Revision *uint64
	Taken    chan error // the other resource's result
}

// Offers returns the channel on which a resource offers an object to one that wants its name.
func (r *Remote) Offers(object string) chan Offer {
	meeting, _ := r.offers.LoadOrStore(object, make(chan Offer))
	return meeting.(chan Offer)
}
