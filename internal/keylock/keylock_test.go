package keylock_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/tenement-fleet/tenement/internal/keylock"
)

// TestOneAtATime: a key has one holder, and another key's holder does not wait for it.
func TestOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var locks keylock.Locks[string]
		unlock, err := locks.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		other, err := locks.Lock(t.Context(), "b")
		if err != nil {
			t.Fatal(err)
		}
		other()
		var wg sync.WaitGroup
		inside, entered := 0, 0
		for range 10 {
			wg.Go(func() {
				unlock, err := locks.Lock(t.Context(), "a")
				if err != nil {
					t.Error(err)
					return
				}
				defer unlock()
				if inside++; inside != 1 {
					t.Errorf("%d hold it", inside)
				}
				entered++
				inside--
			})
		}
		synctest.Wait()
		if entered != 0 {
			t.Errorf("%d came in while it was held", entered)
		}
		unlock()
		wg.Wait()
		if entered != 10 {
			t.Errorf("%d came in, want 10", entered)
		}
	})
}

// TestGiveUp: who waits no longer gets the context's cause, and leaves the lock as it was.
func TestGiveUp(t *testing.T) {
	var locks keylock.Locks[string]
	unlock, err := locks.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	cause := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	if _, err := locks.Lock(ctx, "a"); !errors.Is(err, cause) {
		t.Errorf("got %v, want %v", err, cause)
	}
	unlock()
	if unlock, err = locks.Lock(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	unlock()
}
