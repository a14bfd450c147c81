package agent

import "context"

// queue waits for all that a start needs: the bundle, and then a start slot.
func (s *supervisor) queue() {
	s.queuedFor, s.unfetched = s.m.Service, nil
	if s.agent.hasBundle(s.ref, s.m.Service) {
		s.awaitSlot()
	} else {
		s.awaitBundle()
	}
}

// awaitSlot waits for a start slot. A slot that comes too late is given back.
func (s *supervisor) awaitSlot() {
	seq, starts, service := s.phaseSeq, s.agent.starts, s.ref.Service
	mine := starts.Turn(service, len(s.up) > 0)
	s.turn = mine
	granted := func() {
		if s.phaseSeq != seq {
			starts.Release(service)
			return
		}
		s.slot = true
		s.handle(onGranted, "")
	}
	paused := s.agent.pauses.of(s.ref)
	if paused == nil && mine.TryAcquire() {
		s.post(granted)
		return
	}
	s.inBackground(func(ctx context.Context) {
		if paused.wait(ctx) == nil && mine.Acquire(ctx) == nil && !s.post(granted) {
			starts.Release(service)
		}
	})
}

func (s *supervisor) releaseSlot() {
	if s.slot {
		s.slot = false
		s.agent.starts.Release(s.ref.Service)
	}
}
