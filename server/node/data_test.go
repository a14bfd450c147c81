package node

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/config"
)

// heldState is the replicated state as one node sees it.
type heldState struct {
	*state.Store
	id string
}

func (h heldState) ID() string { return h.id }

func (h heldState) apply(t *testing.T, c state.Command) {
	t.Helper()
	c.Time = time.Now()
	b, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	res, err := h.Apply(state.Entry(b))
	if err != nil || res[0][0].Err != nil {
		t.Fatal(err, res)
	}
}

// moved is a state in which app:one has moved from n1 to n2, but for its data.
func moved(t *testing.T) heldState {
	t.Helper()
	h := heldState{state.New(), "n1"}
	for _, id := range []string{"n1", "n2"} {
		n := api.Node{ID: id, Name: id}
		n.SetDefaults()
		h.apply(t, state.Command{PutNode: &state.PutNode{Node: n}})
	}
	svc := api.Service{Name: "app", Command: "app"}
	svc.SetDefaults()
	h.apply(t, state.Command{PutService: &state.PutService{Service: svc}})
	in := api.Instance{Service: "app", ID: "one"}
	in.SetDefaults()
	h.apply(t, state.Command{PutInstance: &state.PutInstance{Instance: in}})
	h.place(t, "n1", 1)
	h.apply(t, state.Command{Report: &state.Report{Node: "n1", Reports: []api.Report{
		{Ref: refOne, Observed: api.Observed{State: api.StateRunning, Generation: 1}},
	}}})
	h.place(t, "n2", 2)
	return h
}

func (h heldState) place(t *testing.T, node string, generation uint64) {
	t.Helper()
	h.apply(t, state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: refOne, Node: node, Generation: generation}}}})
}

// noData says that nothing was stored where it was.
func (h heldState) noData(t *testing.T) {
	t.Helper()
	h.apply(t, state.Command{Report: &state.Report{Node: "n2", Reports: []api.Report{
		{Ref: refOne, Observed: api.Observed{State: api.StatePending, Generation: 2, NoData: true}},
	}}})
}

func (h heldState) up(t *testing.T) {
	t.Helper()
	n, _ := h.View().Node("n1")
	h.apply(t, state.Command{NodeStatus: &state.NodeStatus{ID: "n1", Status: api.NodeUp, At: time.Now(), Since: n.StatusSince}})
}

func (h heldState) down(t *testing.T, deadline time.Duration) {
	t.Helper()
	now := time.Now()
	n, _ := h.View().Node("n1")
	h.apply(t, state.Command{NodeStatus: &state.NodeStatus{
		ID: "n1", Status: api.NodeDown, Reason: "no answer", At: now, Deadline: now.Add(deadline), Since: n.StatusSince,
	}})
}

// TestSendData: data go to the instance's new node only, and only when nothing here
// writes to them any more.
func openStorage(t *testing.T, dir string) *storage.Store {
	t.Helper()
	s, err := storage.Open(storage.Config{DataDir: dir, Dir: config.Internal(dir)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestSendData(t *testing.T) {
	dir, rest := tempDir(t), true
	h := moved(t)
	s := dataSender{node: h, open: openStorage(t, dir).OpenData, atRest: func(api.Ref) bool { return rest }}
	send := func(to string) api.Code { return api.CodeOf(s.send(t.Context(), refOne, to, io.Discard)) }
	if got := send("n2"); got != api.CodeNotFound {
		t.Errorf("no data: %q", got)
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "app", "two"), 0o700), os.Symlink("two", filepath.Join(dir, "app", "one"))); err != nil {
		t.Fatal(err)
	}
	if got := send("n2"); got == "" || got == api.CodeNotFound {
		t.Errorf("a link to another's data: %q", got)
	}
	if err := errors.Join(os.Remove(filepath.Join(dir, "app", "one")), os.Mkdir(filepath.Join(dir, "app", "one"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if got := send("n2"); got != "" {
		t.Errorf("to its node: %q", got)
	}
	if got := send("n3"); got != api.CodeConflict {
		t.Errorf("to another node: %q", got)
	}
	rest = false
	if got := send("n2"); got != api.CodeConflict {
		t.Errorf("while it runs: %q", got)
	}
	rest = true
	h.place(t, "n1", 3)
	if got := send("n2"); got != api.CodeConflict {
		t.Errorf("when it is back: %q", got)
	}
}

// TestFetchData: what one node sends another gets.
func TestFetchData(t *testing.T) {
	h, from, to := moved(t), tempDir(t), tempDir(t)
	if err := errors.Join(os.MkdirAll(filepath.Join(from, "app", "one", "sub"), 0o700),
		os.WriteFile(filepath.Join(from, "app", "one", "sub", "f"), []byte("contents"), 0o600)); err != nil {
		t.Fatal(err)
	}
	s := dataSender{node: h, open: openStorage(t, from).OpenData, atRest: func(api.Ref) bool { return true }}
	broken := errors.New("connection broken")
	for name, c := range map[string]struct {
		get  func(ctx context.Context, w io.Writer) error
		want error
	}{
		"whole":  {func(ctx context.Context, w io.Writer) error { return s.send(ctx, refOne, "n2", w) }, nil},
		"none":   {func(context.Context, io.Writer) error { return api.Errorf(api.CodeNotFound, "none") }, agent.ErrNoData},
		"broken": {func(context.Context, io.Writer) error { return broken }, broken},
		"broken at the end": {func(ctx context.Context, w io.Writer) error {
			return errors.Join(s.send(ctx, refOne, "n2", w), broken)
		}, broken},
	} {
		dir := filepath.Join(to, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		d := dataFetcher{node: h, get: func(ctx context.Context, _ string, _ api.Ref, w io.Writer) error { return c.get(ctx, w) }}
		if err := d.Fetch(t.Context(), refOne, "n1", dir); !errors.Is(err, c.want) {
			t.Errorf("%s: Fetch = %v, want %v", name, err, c.want)
		}
	}
	if b, err := os.ReadFile(filepath.Join(to, "whole", "sub", "f")); err != nil || string(b) != "contents" {
		t.Errorf("got %q, %v", b, err)
	}
}

// TestFetchDataFromLostNode: a node that is down has its time to come back; one that was
// removed does not.
func TestFetchDataFromLostNode(t *testing.T) {
	asked := false
	fetch := func(t *testing.T, h heldState, from string) error {
		d := dataFetcher{node: h, get: func(context.Context, string, api.Ref, io.Writer) error {
			asked = true
			return io.ErrUnexpectedEOF
		}}
		if err := d.Reach(t.Context(), refOne, from); err != nil {
			return err
		}
		return d.Fetch(t.Context(), refOne, from, t.TempDir())
	}
	synctest.Test(t, func(t *testing.T) {
		h := moved(t)
		h.noData(t)
		if err := fetch(t, h, "n9"); !errors.Is(err, agent.ErrNoData) {
			t.Errorf("unknown node: %v", err)
		}
		h.down(t, 3*time.Second)
		began := time.Now()
		if err := fetch(t, h, "n1"); !errors.Is(err, agent.ErrNoData) || time.Since(began) != 3*time.Second || asked {
			t.Errorf("a node that is down: %v after %s; asked: %t", err, time.Since(began), asked)
		}
		go func() {
			time.Sleep(time.Second)
			h.up(t)
		}()
		if err := fetch(t, h, "n1"); !errors.Is(err, io.ErrUnexpectedEOF) || !asked {
			t.Errorf("a node that is back: %v; asked: %t", err, asked)
		}
	})
}

// TestFetchDataFromDrainedNode: nobody waits for a node that has left and is drained when nothing
// was stored there.
func TestFetchDataFromDrainedNode(t *testing.T) {
	for _, noData := range []bool{false, true} {
		h := moved(t)
		h.place(t, "n1", 3)
		h.apply(t, state.Command{Report: &state.Report{Node: "n1", Reports: []api.Report{
			{Ref: refOne, Observed: api.Observed{State: api.StateRunning, Generation: 3, NoData: noData}},
		}}})
		h.apply(t, state.Command{SetNode: &state.SetNode{ID: "n1", Eligibility: api.EligibilityDraining}})
		h.apply(t, state.Command{NodeStatus: &state.NodeStatus{ID: "n1", Status: api.NodeLeft, At: time.Now()}})
		h.place(t, "n2", 4)
		d := dataFetcher{node: h}
		if err := d.Reach(t.Context(), refOne, "n1"); errors.Is(err, agent.ErrNoData) != noData {
			t.Errorf("stored nothing: %t; Reach = %v", noData, err)
		}
	}
}

// TestLostNodeIsWaitedForOnce: however many instances have left their data on a node that is
// down, and whenever they ask for them, it has one time to come back; and another when it is
// down again.
func TestLostNodeIsWaitedForOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := moved(t), time.Now()
		h.noData(t)
		h.down(t, 3*time.Second)
		d := dataFetcher{node: h}
		for range 300 {
			if err := d.Reach(t.Context(), refOne, "n1"); !errors.Is(err, agent.ErrNoData) {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("300 instances, one after the other, waited for %s", took)
		}
		h.up(t)
		time.Sleep(time.Second)
		h.down(t, 3*time.Second)
		began = time.Now()
		if err := d.Reach(t.Context(), refOne, "n1"); !errors.Is(err, agent.ErrNoData) || time.Since(began) != 3*time.Second {
			t.Errorf("down again: %v after %s", err, time.Since(began))
		}
	})
}

// TestDataIsWaitedFor: an instance that has stored something does not go on without it, however
// long that is away, unless its service says so or the node was removed.
func TestDataIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := moved(t)
		h.down(t, 3*time.Second)
		d := dataFetcher{node: h}
		reached := make(chan error, 1)
		reach := func() { reached <- d.Reach(t.Context(), refOne, "n1") }
		go reach()
		time.Sleep(24 * time.Hour)
		select {
		case err := <-reached:
			t.Fatalf("after less than a day: %v", err)
		default:
		}
		h.up(t)
		if err := <-reached; err != nil {
			t.Errorf("its node is back: %v", err)
		}
		h.down(t, 3*time.Second)
		go reach()
		synctest.Wait()
		h.apply(t, state.Command{DeleteNode: &state.DeleteNode{ID: "n1", DataLost: true}})
		if err := <-reached; !errors.Is(err, agent.ErrNoData) {
			t.Errorf("its node was removed: %v", err)
		}
	})
}

// TestFetchDataOfASingleWriter: an instance that must never run twice does not go on
// without its data before the lease of the node that had it has ended, however long that
// takes.
func TestFetchDataOfASingleWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := moved(t)
		h.noData(t)
		svc := api.Service{Name: "app", Command: "app", OnDisconnect: api.DisconnectStop}
		svc.SetDefaults()
		h.apply(t, state.Command{PutService: &state.PutService{Service: svc}})
		h.down(t, 3*time.Second)
		noLeader := errors.New("no leader")
		for name, c := range map[string]struct {
			ended bool
			err   error
			want  func(error) bool
		}{
			"not ended": {false, nil, func(err error) bool { return api.CodeOf(err) == api.CodeConflict && !errors.Is(err, agent.ErrNoData) }},
			"not known": {false, noLeader, func(err error) bool { return errors.Is(err, noLeader) && !errors.Is(err, agent.ErrNoData) }},
			"ended":     {true, nil, func(err error) bool { return errors.Is(err, agent.ErrNoData) }},
		} {
			d := dataFetcher{node: h, leaseEnded: func(_ context.Context, node string) (bool, error) {
				if node != "n1" {
					t.Errorf("%s: asked about %s", name, node)
				}
				return c.ended, c.err
			}}
			if err := d.Reach(t.Context(), refOne, "n1"); !c.want(err) {
				t.Errorf("%s: Reach = %v", name, err)
			}
		}
	})
}

// TestAwaitSingleWriter: who only waits for the end of an earlier program waits for its node while
// that is there, and for the end of its lease, but no longer, while it is away.
func TestAwaitSingleWriter(t *testing.T) {
	away := func(status api.NodeStatus) func(*testing.T, heldState) {
		return func(t *testing.T, h heldState) {
			now := time.Now()
			h.apply(t, state.Command{NodeStatus: &state.NodeStatus{ID: "n1", Status: status, At: now, Deadline: now.Add(time.Hour)}})
		}
	}
	conflict, none := api.Errorf(api.CodeConflict, "not yet"), api.Errorf(api.CodeNotFound, "none")
	for name, c := range map[string]struct {
		change func(*testing.T, heldState)
		answer error // of the node
		ended  bool  // its lease
		want   api.Code
	}{
		"still ending":          {answer: conflict, want: api.CodeConflict},
		"has ended":             {answer: none},
		"down":                  {change: away(api.NodeDown), want: api.CodeConflict},
		"down, lease has ended": {change: away(api.NodeDown), ended: true},
		"left":                  {change: away(api.NodeLeft), want: api.CodeConflict},
		"left, lease has ended": {change: away(api.NodeLeft), ended: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := moved(t)
			svc := api.Service{Name: "app", Command: "app", OnDisconnect: api.DisconnectStop}
			svc.SetDefaults()
			h.apply(t, state.Command{PutService: &state.PutService{Service: svc}})
			if c.change != nil {
				c.change(t, h)
			}
			d := dataFetcher{
				node:       h,
				get:        func(context.Context, string, api.Ref, io.Writer) error { return c.answer },
				leaseEnded: func(context.Context, string) (bool, error) { return c.ended, nil },
			}
			if err := d.Await(t.Context(), refOne, "n1"); (err == nil) != (c.want == "") || err != nil && api.CodeOf(err) != c.want {
				t.Errorf("Await = %v, want %q", err, c.want)
			}
			if err := d.Await(t.Context(), refOne, "removed"); err != nil {
				t.Errorf("of a node that was removed: %v", err)
			}
		})
	}
}

// TestFetchDataStalls: a transfer that stands still is given up.
func TestFetchDataStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := dataFetcher{node: moved(t), get: func(ctx context.Context, _ string, _ api.Ref, w io.Writer) error {
			if _, err := w.Write(make([]byte, 100)); err != nil {
				return err
			}
			<-ctx.Done()
			return context.Cause(ctx)
		}}
		began := time.Now()
		if err := d.Fetch(t.Context(), refOne, "n1", t.TempDir()); err == nil || errors.Is(err, agent.ErrNoData) || time.Since(began) != dataStall {
			t.Errorf("Fetch = %v after %s", err, time.Since(began))
		}
	})
}
