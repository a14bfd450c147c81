package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	callTimeout  = 5 * time.Minute // for one object
	abandonAfter = 5 * time.Second // a cancelled call has this long to end
	silentFor    = 30 * time.Second
	maxAbandoned = 256
)

var errSilent = errors.New("the storage does not answer: check its server or its mount")

// abandoned counts the hanging calls of each URL. Each holds a thread, which outlives its repository.
var abandoned sync.Map

// watched bounds the calls of a storage, even those that hang in the kernel. After a call has hung
// while no other ended, calls fail at once for silentFor. Each instance would otherwise wait anew.
type watched struct {
	storage
	abandoned *atomic.Int64
	answers   atomic.Int64
	silentAt  atomic.Pointer[time.Time]
}

func watch(s storage, url string) *watched {
	count, _ := abandoned.LoadOrStore(url, new(atomic.Int64))
	w := &watched{storage: s}
	w.abandoned, _ = count.(*atomic.Int64)
	return w
}

// call runs f, which may outlive it unless the result is nil. f may reset its timeout.
func (w *watched) call(ctx context.Context, f func(ctx context.Context, timeout *time.Timer) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if at := w.silentAt.Load(); at != nil && time.Since(*at) < silentFor {
		return errSilent
	}
	if w.abandoned.Load() >= maxAbandoned {
		return fmt.Errorf("%w; if that works again, restart ten", errSilent)
	}
	bounded, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(callTimeout, cancel)
	defer timeout.Stop()
	before, done := w.answers.Load(), make(chan error, 1)
	go func() { done <- f(bounded, timeout) }()
	ended, err := w.await(bounded, done)
	if err == nil || bounded.Err() == nil && !errors.Is(err, errSilent) {
		w.answers.Add(1)
		return err
	}
	if hung := !ended || ctx.Err() == nil; hung && w.answers.Load() == before {
		w.silentAt.Store(new(time.Now()))
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return errSilent
}

func (w *watched) await(ctx context.Context, done <-chan error) (ended bool, _ error) {
	select {
	case err := <-done:
		return true, err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return true, err
	case <-time.After(abandonAfter):
	}
	w.abandoned.Add(1)
	go func() {
		<-done //nolint:errcheck // the caller has had errSilent
		w.abandoned.Add(-1)
	}()
	return false, errSilent
}

func (w *watched) prepare(ctx context.Context, dir string) error {
	return w.call(ctx, func(ctx context.Context, _ *time.Timer) error { return w.storage.prepare(ctx, dir) })
}

func (w *watched) put(ctx context.Context, name string, content []byte) error {
	return w.call(ctx, func(ctx context.Context, _ *time.Timer) error { return w.storage.put(ctx, name, content) })
}

func (w *watched) remove(ctx context.Context, name string) error {
	return w.call(ctx, func(ctx context.Context, _ *time.Timer) error { return w.storage.remove(ctx, name) })
}

func (w *watched) get(ctx context.Context, name string, limit int64) ([]byte, error) {
	return ask(ctx, w, func(ctx context.Context) ([]byte, error) { return w.storage.get(ctx, name, limit) })
}

func (w *watched) stat(ctx context.Context, name string) (int64, error) {
	return ask(ctx, w, func(ctx context.Context) (int64, error) { return w.storage.stat(ctx, name) })
}

func ask[T any](ctx context.Context, w *watched, f func(context.Context) (T, error)) (T, error) {
	var answer, none T
	err := w.call(ctx, func(ctx context.Context, _ *time.Timer) (err error) {
		answer, err = f(ctx)
		return err
	})
	if err != nil {
		return none, err
	}
	return answer, nil
}

func (w *watched) list(ctx context.Context, dir string, visit func(object)) error {
	var mu sync.Mutex
	defer func() { // an abandoned listing must not reach the caller
		mu.Lock()
		defer mu.Unlock()
		visit = func(object) {}
	}()
	return w.call(ctx, func(ctx context.Context, timeout *time.Timer) error {
		return w.storage.list(ctx, dir, func(o object) {
			mu.Lock()
			defer mu.Unlock()
			visit(o)
			timeout.Reset(callTimeout)
		})
	})
}
