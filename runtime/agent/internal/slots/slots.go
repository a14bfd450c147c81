// Package slots bounds how much is done at once.
package slots

import (
	"container/list"
	"context"
	"sync"
)

// Slots is a number of slots. Instances that somebody waits for come first, the others in
// the order in which they asked. One service never has more than its share, or its programs
// that never accept connections would keep those of all others waiting.
type Slots struct {
	share int

	mu    sync.Mutex
	free  int
	taken map[string]int // by service
	// urgent and others are the turns that wait, each in the order in which they came.
	urgent, others list.List
}

// Turn is an instance's place in the queue for a slot.
type Turn struct {
	slots   *Slots
	service string
	// What follows is guarded by slots.mu.
	urgent  bool
	at      *list.Element // while it waits
	granted chan struct{} // closed when it has a slot
}

// New returns n slots, of which one service may have share.
func New(n, share int) *Slots { return &Slots{free: n, share: share, taken: make(map[string]int)} }

// Turn returns a place in the queue for an instance of the service. It is urgent when
// somebody waits for the instance.
func (s *Slots) Turn(service string, urgent bool) *Turn {
	return &Turn{slots: s, service: service, urgent: urgent}
}

// TryAcquire takes a slot and reports whether there was one.
func (t *Turn) TryAcquire() bool {
	t.slots.mu.Lock()
	defer t.slots.mu.Unlock()
	return t.slots.take(t.service)
}

// Acquire waits for a slot.
func (t *Turn) Acquire(ctx context.Context) error {
	s := t.slots
	s.mu.Lock()
	if s.take(t.service) {
		s.mu.Unlock()
		return nil
	}
	granted := make(chan struct{})
	t.granted = granted
	t.at = s.queue(t.urgent).PushBack(t)
	s.mu.Unlock()
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.at == nil { // it was granted just now
		s.put(t.service)
	} else {
		s.queue(t.urgent).Remove(t.at)
		t.at = nil
	}
	return context.Cause(ctx)
}

// Hurry makes a turn urgent.
func (t *Turn) Hurry() {
	s := t.slots
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.urgent {
		return
	}
	t.urgent = true
	if t.at != nil {
		s.others.Remove(t.at)
		t.at = s.urgent.PushBack(t)
	}
}

// Release gives back a slot that an instance of the service has had.
func (s *Slots) Release(service string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(service)
}

func (s *Slots) queue(urgent bool) *list.List {
	if urgent {
		return &s.urgent
	}
	return &s.others
}

// take reports whether there was a slot. s.mu is held.
func (s *Slots) take(service string) bool {
	if s.free == 0 || s.taken[service] >= s.share {
		return false
	}
	s.free--
	s.taken[service]++
	return true
}

// put gives a slot back and passes it on to the next who may have one. s.mu is held.
func (s *Slots) put(service string) {
	s.free++
	if s.taken[service]--; s.taken[service] == 0 {
		delete(s.taken, service)
	}
	for _, queue := range []*list.List{&s.urgent, &s.others} {
		for e := queue.Front(); e != nil; e = e.Next() {
			t := e.Value.(*Turn) //nolint:forcetypeassert // there is nothing else
			if s.take(t.service) {
				queue.Remove(e)
				t.at = nil
				close(t.granted)
				return
			}
		}
	}
}
