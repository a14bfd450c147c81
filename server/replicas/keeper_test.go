package replicas

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

var tenant = api.Ref{Service: "app", ID: "a"}

// pair is an owner and a holder in false time. It plays the owner's agent, and the holder's disk.
type pair struct {
	*Keeper // of the holder
	owner   *Keeper
	t       *testing.T
	state   nodeState
	data    *os.Root

	writes, pictures  atomic.Int64
	awake, full, slow atomic.Bool
	jump              atomic.Int64 // of the holder's clock
}

func (p *pair) AtRest(api.Ref) bool { return !p.awake.Load() }

func (p *pair) IsCopy(api.Ref) bool { return false }

func (p *pair) Observed(api.Ref) (api.Observed, bool) {
	if p.awake.Load() {
		return api.Observed{State: api.StateRunning}, true
	}
	return api.Observed{State: api.StateAsleep, Since: time.Unix(p.writes.Load(), 0)}, true
}

func (p *pair) WhileStill(ctx context.Context, _ api.Ref, f func(context.Context) error) error {
	p.pictures.Add(1)
	return f(ctx)
}

func (p *pair) ReadData(ctx context.Context, _ api.Ref, f func(context.Context, *os.Root) error) error {
	return f(ctx, p.data)
}

func (p *pair) Receive(ctx context.Context, stream io.Reader) error {
	if p.slow.Load() {
		time.Sleep(2 * awaitMost)
	}
	if p.full.Load() {
		return api.Errorf(api.CodeDiskFull, "no room")
	}
	return p.Keeper.Receive(ctx, stream)
}

// atHolder runs the owner's calls on the holder, without a connection.
type atHolder struct{ peering.State }

func (atHolder) ID() string { return "holder" }

// withPair calls f once the holder has a replica with the text "first".
func withPair(t *testing.T, f func(*testing.T, *pair)) {
	_, err := chunks.PackQuickly(make([]byte, 1000)).Unpack() // zstd makes its channels once, and no bubble may own them
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		data, err := os.OpenRoot(t.TempDir())
		must(t, err)
		defer data.Close()
		p := &pair{t: t, state: placed(t), data: data}
		cfg := Config{Dir: t.TempDir(), State: p.state, Instances: p, Logger: slog.New(slog.DiscardHandler)}
		cfg.Now = func() time.Time { return time.Now().Add(time.Duration(p.jump.Load())) }
		p.Keeper = New(cfg)
		cfg.Dir, cfg.State, cfg.Now = t.TempDir(), nodeState{p.state.Store, t, "owner", p.state.applying}, time.Now
		cfg.Calls = &peering.Cluster{State: atHolder{}, Here: peering.Config{Replicas: p}}
		p.owner = New(cfg)
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		must(t, data.WriteFile("file", []byte("first"), 0o600))
		running.Go(func() { p.owner.Run(ctx) })
		p.owner.Await(ctx, tenant)
		f(t, p)
	})
}

// sleepWith has the program write a text and fall asleep.
func (p *pair) sleepWith(text string) {
	synctest.Wait()
	must(p.t, p.data.WriteFile("file", []byte(text), 0o600))
	p.writes.Add(1)
	p.owner.Await(p.t.Context(), tenant)
}

func (p *pair) failOver() (string, error) {
	p.state.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: tenant, Node: "holder", Generation: 2}}}})
	v, dir := p.state.View(), p.t.TempDir()
	in, _ := v.Instance(tenant)
	err := p.Restore(p.t.Context(), v, in, dir)
	text, readErr := os.ReadFile(filepath.Join(dir, "file"))
	return string(text), errors.Join(err, readErr)
}

func (p *pair) failsOverTo(want, problem string) {
	p.t.Helper()
	if got, err := p.failOver(); got != want || err != nil {
		p.t.Errorf("the replica has %q, %v; want %q", got, err, want)
	}
	expectProblem(p.t, p.Keeper, problem)
}

func expectProblem(t *testing.T, k *Keeper, want string) {
	t.Helper()
	var got []string
	for _, h := range k.Problems() {
		got = append(got, string(h.State))
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("got %+v, want %q", k.Problems(), want)
	}
}

func TestASleepCostsOnePicture(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.sleepWith("second")
		p.owner.Await(t.Context(), tenant)
		if time.Sleep(time.Minute); p.pictures.Load() != 2 {
			t.Errorf("two sleeps took %d pictures", p.pictures.Load())
		}
		p.failsOverTo("second", "")
	})
}

func TestAJobOfASleeperIsReplicated(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		must(t, p.data.WriteFile("file", []byte("of the job"), 0o600))
		p.owner.Changed(tenant)
		p.owner.Await(t.Context(), tenant)
		p.failsOverTo("of the job", "")
	})
}

func TestAFullHolderIsLoud(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.full.Store(true)
		p.sleepWith("second")
		expectProblem(t, p.owner, "old replica")
		p.failsOverTo("first", "lost writes")
		time.Sleep(lossShown)
		expectProblem(t, p.Keeper, "")
	})
}

func TestAnOldReplicaCatchesUp(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.full.Store(true)
		p.awake.Store(true)
		must(t, p.data.WriteFile("file", []byte("second"), 0o600))
		time.Sleep(api.DefaultReplicateEvery.Std() + lateAfter/2)
		expectProblem(t, p.owner, "")
		if time.Sleep(lateAfter); !recordOf(p.state.View(), tenant).Overdue {
			t.Error("the state does not know that the replica is overdue")
		}
		expectProblem(t, p.owner, "old replica")
		p.full.Store(false)
		time.Sleep(shunFull + 2*retryMost)
		expectProblem(t, p.owner, "")
		p.failsOverTo("second", "")
	})
}

func TestASlowPictureOutlastsTheWait(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.slow.Store(true)
		p.sleepWith("second")
		expectProblem(t, p.owner, "old replica")
		if time.Sleep(time.Minute); p.pictures.Load() != 2 {
			t.Errorf("two sleeps took %d pictures", p.pictures.Load())
		}
		p.failsOverTo("second", "")
	})
}

func TestAClockJumpCostsNoReplica(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		for _, jump := range []time.Duration{-1000 * time.Hour, 1000 * time.Hour} {
			p.sleepWith(jump.String())
			p.jump.Store(int64(jump))
			must(t, p.clean(t.Context()))
		}
		p.failsOverTo("1000h0m0s", "")
	})
}

func TestAFailedFailoverIsAProblem(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		must(t, os.RemoveAll(p.cfg.Dir))
		if text, err := p.failOver(); err == nil {
			t.Errorf("got %q from nowhere", text)
		}
		expectProblem(t, p.Keeper, "bad replica")
	})
}

func TestRemoveLeavesNoChunk(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.sleepWith("second")
		time.Sleep(time.Second)
		usedAfter := func(ref api.Ref) int64 {
			must(t, p.Remove(t.Context(), ref))
			used, err := p.chunks.Used()
			must(t, err)
			return used
		}
		all := usedAfter(tenant)
		p.state.do(state.Command{DeleteInstance: &state.DeleteInstance{Ref: tenant}})
		if other, own := usedAfter(api.Ref{Service: "app", ID: "b"}), usedAfter(tenant); all == 0 || other != all || own != 0 {
			t.Errorf("%d bytes, %d after another's removal, %d after its own", all, other, own)
		}
	})
}

func TestAnOrderlyEndCostsNoWrites(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.awake.Store(true)
		must(t, p.data.WriteFile("file", []byte("last"), 0o600))
		p.owner.AwaitAll(t.Context())
		p.failsOverTo("last", "")
	})
}

func TestAServerThatComesUpGetsTheReplicaAtOnce(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.state.do(state.Command{NodeStatus: &state.NodeStatus{ID: "holder", Status: api.NodeDown}})
		p.owner.Await(t.Context(), tenant)
		if recordOf(p.state.View(), tenant).Overdue {
			t.Error("a replica that has everything is overdue")
		}
		p.sleepWith("second")
		time.Sleep(40 * time.Second)
		expectProblem(t, p.owner, "few replicas")
		p.state.do(state.Command{NodeStatus: &state.NodeStatus{ID: "holder", Status: api.NodeUp}})
		time.Sleep(time.Second)
		p.failsOverTo("second", "")
	})
}
