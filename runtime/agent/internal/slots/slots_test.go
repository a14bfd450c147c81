package slots_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tenement-fleet/tenement/runtime/agent/internal/slots"
)

// TestOrder: urgent turns come first, also those that become urgent while they wait, and no service
// has more than its share.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slots.New(2, 1)
		if !s.Turn("web", false).TryAcquire() {
			t.Fatal("no slot of two")
		}
		if s.Turn("web", true).TryAcquire() {
			t.Error("the service has more than its share")
		}
		if !s.Turn("other", false).TryAcquire() {
			t.Fatal("no second slot")
		}
		var got []string
		wait := func(service string, urgent bool) *slots.Turn {
			turn := s.Turn(service, urgent)
			go func() {
				if turn.Acquire(t.Context()) == nil {
					got = append(got, service)
				}
			}()
			synctest.Wait()
			return turn
		}
		wait("a", false)
		b := wait("b", false)
		wait("c", true)
		b.Hurry()
		for _, service := range []string{"other", "c", "b"} {
			s.Release(service)
			synctest.Wait()
		}
		if want := []string{"c", "b", "a"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// TestGiveUp: a turn that no longer waits takes no slot.
func TestGiveUp(t *testing.T) {
	s := slots.New(1, 1)
	if !s.Turn("a", false).TryAcquire() {
		t.Fatal("no slot")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Turn("b", true).Acquire(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	s.Release("a")
	if !s.Turn("c", false).TryAcquire() {
		t.Error("the slot is lost")
	}
}
