package replicas

import (
	"context"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// queue holds the instances that wait for a sender, oldest first.
type queue struct {
	kick chan struct{} // capacity 1

	mu              sync.Mutex
	awaited, others []api.Ref
}

func newQueue() *queue { return &queue{kick: make(chan struct{}, 1)} }

// add never blocks. An instance that somebody waits for goes before the others.
func (q *queue) add(ref api.Ref, awaited bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if awaited {
		q.awaited = append(q.awaited, ref)
	} else {
		q.others = append(q.others, ref)
	}
	select {
	case q.kick <- struct{}{}:
	default:
	}
}

func (q *queue) take() (ref api.Ref, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, refs := range []*[]api.Ref{&q.awaited, &q.others} {
		if len(*refs) > 0 {
			ref, *refs = (*refs)[0], (*refs)[1:]
			return ref, true
		}
		*refs = nil
	}
	return ref, false
}

// run calls send for each instance until ctx ends.
func (q *queue) run(ctx context.Context, atOnce int, send func(context.Context, api.Ref)) {
	var senders sync.WaitGroup
	defer senders.Wait()
	for slots := make(chan struct{}, atOnce); ctx.Err() == nil; {
		slots <- struct{}{}
		if ref, ok := q.take(); ok {
			senders.Go(func() { send(ctx, ref); <-slots })
			continue
		}
		<-slots
		select {
		case <-q.kick:
		case <-ctx.Done():
		}
	}
}
