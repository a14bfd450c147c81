package client

import (
	"context"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// following is one stream of events for all callers of Follow. Terraform waits for ten instances at
// a time: if each waiter polled by itself, every change of one would answer the polls of all.
type following struct {
	mu      sync.Mutex
	waiters map[*waiter]struct{}
	stop    context.CancelFunc // of the stream; nil while there is none
}

// waiter is one Follow.
type waiter struct {
	wants  func(api.Ref) bool
	events []api.Event   // under following.mu
	gap    bool          // under following.mu: events are missing
	wake   chan struct{} // holds one
}

const (
	// lingers is how long the stream stays open without a waiter.
	lingers = 2 * time.Second
	// recheckEvery is how often a waiter looks again without an event: the stream may hang.
	recheckEvery = 10 * time.Second
)

// Follow waits until look or see returns true or an error. It calls look first, which reads the
// present state, and then see for each event of a wanted instance or service. The Ref of a service
// has no ID. After missed events it calls look again.
func (c *Client) Follow(ctx context.Context, wants func(api.Ref) bool, look func(context.Context) (bool, error), see func(api.Event) (bool, error)) error {
	w := &waiter{wants: wants, wake: make(chan struct{}, 1)}
	c.join(w) //nolint:contextcheck // the stream outlives the first waiter
	defer c.leave(w)
	ticker := time.NewTicker(recheckEvery)
	defer ticker.Stop()
	for {
		if done, err := look(ctx); done || err != nil {
			return err
		}
		for again := false; !again; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-ticker.C:
				again = true
				continue
			case <-w.wake:
			}
			var events []api.Event
			events, again = c.following.take(w)
			for _, e := range events {
				if done, err := see(e); done || err != nil {
					return err
				}
			}
		}
	}
}

func (f *following) take(w *waiter) (events []api.Event, gap bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	events, gap = w.events, w.gap
	w.events, w.gap = nil, false
	return events, gap
}

func (c *Client) join(w *waiter) {
	f := &c.following
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiters == nil {
		f.waiters = map[*waiter]struct{}{}
	}
	f.waiters[w] = struct{}{}
	if f.stop == nil {
		ctx, stop := context.WithCancel(context.Background())
		f.stop = stop
		go c.stream(ctx, c.Index())
	}
}

func (c *Client) leave(w *waiter) {
	f := &c.following
	f.mu.Lock()
	delete(f.waiters, w)
	last := len(f.waiters) == 0
	f.mu.Unlock()
	if last {
		time.AfterFunc(lingers, func() { f.end(false) })
	}
}

// end stops the stream, unless somebody waits. With anyhow it always does.
func (f *following) end(anyhow bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stop != nil && (anyhow || len(f.waiters) == 0) {
		f.stop()
		f.stop = nil
	}
}

// stream delivers events until it is stopped. If the stream breaks for good, the waiters poll by
// themselves, and the next one opens a new stream.
func (c *Client) stream(ctx context.Context, after uint64) {
	f := &c.following
	for e, err := range c.Events(ctx, after) {
		f.mu.Lock()
		if err != nil {
			if ctx.Err() == nil {
				f.stop()
				f.stop = nil
			}
			f.mu.Unlock()
			return
		}
		f.hand(e)
		f.mu.Unlock()
	}
}

func (f *following) hand(e api.Event) {
	var ref api.Ref
	switch e.Type {
	case api.EventInstanceUpdated, api.EventInstanceDeleted:
		var err error
		if ref, err = api.ParseRef(e.Key); err != nil {
			return
		}
	case api.EventServiceUpdated, api.EventServiceDeleted:
		ref.Service = e.Key
	case api.EventResync:
	default:
		return
	}
	for w := range f.waiters {
		switch {
		case e.Type == api.EventResync:
			w.gap = true
		case w.wants(ref):
			w.events = append(w.events, e)
		default:
			continue
		}
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}
