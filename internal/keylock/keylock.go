// Package keylock locks things by their names.
package keylock

import (
	"context"
	"sync"
)

// Locks has a lock for each key. The zero Locks is ready for use.
type Locks[K comparable] struct {
	mu   sync.Mutex
	held map[K]chan struct{} // closed when free again
}

// Lock returns once nobody else holds the key, or with an error when ctx ends before.
func (l *Locks[K]) Lock(ctx context.Context, key K) (unlock func(), err error) {
	for {
		l.mu.Lock()
		other, held := l.held[key]
		if !held {
			break
		}
		l.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	defer l.mu.Unlock()
	mine := make(chan struct{})
	if l.held == nil {
		l.held = make(map[K]chan struct{})
	}
	l.held[key] = mine
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, key)
		close(mine)
	}, nil
}
