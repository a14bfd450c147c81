package guard

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const hashTakes = 60 * time.Millisecond

var (
	home   = netip.MustParsePrefix("192.0.2.1/32")
	office = netip.MustParsePrefix("192.0.2.2/32")
)

// rig is a checker in false time. Its hash of a password is the password.
type rig struct {
	*Checker
	guard  *Guard
	hashes atomic.Int64
}

func routeOf(hash string) *api.Route {
	return &api.Route{Name: "staging", Guard: &api.Guard{Users: []api.GuardUser{{Name: "ann", Hash: hash}}}}
}

func newRig() *rig {
	g := &rig{guard: New(routeOf("sesame"), nil)}
	g.Checker = NewChecker(func(hash, password string) bool {
		g.hashes.Add(1)
		time.Sleep(hashTakes)
		return hash == password
	})
	return g
}

// try checks ann's password, and returns how long that took.
func (g *rig) try(t *testing.T, from netip.Prefix, password string, want error) time.Duration {
	t.Helper()
	began := time.Now()
	if err := g.Check(t.Context(), g.guard, from, "ann", password); !errors.Is(err, want) {
		t.Errorf("%q from %s: got %v, want %v", password, from, err, want)
	}
	return time.Since(began)
}

// flood gives wrong passwords over many connections until stop, which returns how many were judged.
func (g *rig) flood(t *testing.T, connections int, from func(n int) netip.Prefix) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var judged atomic.Int64
	for n := range connections {
		all.Go(func() {
			for ctx.Err() == nil {
				if errors.Is(g.Check(ctx, g.guard, from(n), "ann", fmt.Sprint("wrong", n)), ErrWrong) {
					judged.Add(1)
				}
			}
		})
	}
	synctest.Wait()
	return func() int64 { cancel(); all.Wait(); return judged.Load() }
}

func TestOneSlowHashForAPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newRig()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { g.try(t, home, "sesame", nil) })
			all.Go(func() { g.try(t, office, "sesame", nil) })
		}
		all.Wait()
		g.guard = New(routeOf("sesame"), g.guard)
		g.try(t, home, "sesame", nil)
		for _, wrong := range []string{"wrong", "", "sesame\x00", strings.Repeat("sesame", 50)} {
			g.try(t, home, wrong, ErrWrong)
		}
		if err := g.Check(t.Context(), g.guard, home, "bob", "sesame"); !errors.Is(err, ErrWrong) {
			t.Errorf("an unknown user: %v", err)
		}
		if n := g.hashes.Load(); n != 1 || len(g.lanes) != 0 {
			t.Errorf("%d slow hashes, %d lanes left", n, len(g.lanes))
		}
		g.guard = New(routeOf("other"), g.guard)
		g.try(t, home, "sesame", ErrWrong)
		g.try(t, home, "other", nil)
	})
}

func TestWrongPasswordsLockNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newRig(), time.Now()
		stop := g.flood(t, 100, func(int) netip.Prefix { return office })
		if took := g.try(t, home, "sesame", nil); took > 3*hashTakes {
			t.Errorf("the first right password from another address took %s", took)
		}
		g.try(t, office, "sesame", nil) // waits for its turn
		if took := g.try(t, office, "sesame", nil); took != 0 {
			t.Errorf("a repeated right password from the guesser's address took %s", took)
		}
		if n, most := stop(), int64(time.Since(began)/wrongTakes); n > most {
			t.Errorf("%d guesses were judged, want %d at most", n, most)
		}
	})
}

func TestWrongPasswordsGetHalfAProcessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newRig(), time.Now()
		stop := g.flood(t, 100, func(n int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf("198.51.100.%d/32", n)) })
		g.try(t, home, "sesame", nil)
		if spent, all := time.Duration(g.hashes.Load()-1)*hashTakes, time.Since(began); spent == 0 || spent > all/2 {
			t.Errorf("wrong passwords were hashed for %s of %s", spent, all)
		}
		if took := g.try(t, office, "sesame", nil); took != 0 {
			t.Errorf("a known password from a new address took %s", took)
		}
		stop()
	})
}

func TestWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newRig()
		leave, err := g.enter(t.Context(), laneKey{home, "staging", "ann"})
		if err != nil {
			t.Fatal(err)
		}
		defer leave()
		if took := g.try(t, home, "sesame", ErrBusy); took != patience {
			t.Errorf("gave up after %s", took)
		}
	})
}
