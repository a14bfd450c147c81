package httpapi

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// feedTimeout bounds one computation of a feed.
const feedTimeout = 10 * time.Second

// edition is one value of a feed. Its number grows when watchers have to hear of it.
type edition[T any] struct {
	number uint64
	value  T
}

// feed computes a value again and again, once for all who watch it.
type feed[T any] struct {
	latest   atomic.Pointer[edition[T]] // nil until the first is computed
	watchers map[chan<- struct{}]bool   // under the lock of its feeds
	stop     func()
}

// feeds holds the feeds of one kind that somebody watches. Nothing runs for the others.
type feeds[T any] struct {
	every time.Duration
	// compute returns the value that follows last, which is nil at first, and whether it is news.
	compute func(ctx context.Context, key string, last *T) (next T, news bool)

	mu  sync.Mutex
	all map[string]*feed[T]
}

// watch returns the feed for a key. Each new edition puts a value into poke, unless it is full. The last
// watcher to leave ends the feed's goroutine, and waits for it.
func (s *feeds[T]) watch(ctx context.Context, key string, poke chan<- struct{}) (_ *feed[T], leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.all[key]
	if f == nil {
		ctx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		f = &feed[T]{watchers: map[chan<- struct{}]bool{}, stop: func() { cancel(); running.Wait() }}
		if s.all == nil {
			s.all = map[string]*feed[T]{}
		}
		s.all[key] = f
		running.Go(func() { s.run(ctx, key, f) })
	}
	f.watchers[poke] = true
	return f, func() {
		s.mu.Lock()
		delete(f.watchers, poke)
		last := len(f.watchers) == 0
		if last {
			delete(s.all, key)
		}
		s.mu.Unlock()
		if last {
			f.stop()
		}
	}
}

func (s *feeds[T]) run(ctx context.Context, key string, f *feed[T]) {
	tick := time.NewTicker(s.every)
	defer tick.Stop()
	var (
		last   *T
		number uint64
	)
	for {
		bounded, cancel := context.WithTimeout(ctx, feedTimeout)
		value, news := s.compute(bounded, key, last)
		cancel()
		if ctx.Err() != nil {
			return // the value may lack what was given up
		}
		if news = news || last == nil; news {
			number++
		}
		last = &value
		f.latest.Store(&edition[T]{number, value})
		if news {
			s.poke(f)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (s *feeds[T]) poke(f *feed[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for watcher := range f.watchers {
		select {
		case watcher <- struct{}{}:
		default:
		}
	}
}

// read returns the latest edition; its number is 0 if there is none, or no feed.
func (f *feed[T]) read() edition[T] {
	if f != nil {
		if e := f.latest.Load(); e != nil {
			return *e
		}
	}
	return edition[T]{}
}
