package history

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func open(t *testing.T, dir string, now func() time.Time) *Store {
	t.Helper()
	s := Open(Config{Dir: dir, MaxAge: 30 * 24 * time.Hour, MaxSize: api.MiB, Logger: slog.New(slog.DiscardHandler), Now: now})
	t.Cleanup(s.Close)
	return s
}

func atNoon() time.Time { return noon }

func entry(kind, id string) Entry {
	return Entry{Record: api.Record{At: noon, Kind: kind, Service: "app", ID: id, Text: "text"}}
}

func lines(t *testing.T, s *Store, q api.RecordQuery) (out []string) {
	t.Helper()
	found, err := s.Query(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range found {
		out = append(out, strings.TrimSpace(e.Kind+" "+e.Text+" "+e.Actor))
	}
	return out
}

func sizeOf(t *testing.T, dir string) (size int64) {
	t.Helper()
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	return size
}

func TestFloodsPushOutNothingRare(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, atNoon)
	s.Add(entry("moved", "rare"))
	s.Add(entry("crashed", "rare"))
	for range 4 {
		for range 5000 {
			s.Add(entry("woken", "busy"))
			s.Add(entry("crashed", "looping"))
		}
		s.flush()
	}
	if got := lines(t, s, api.RecordQuery{ID: "rare"}); len(got) != 2 {
		t.Errorf("got %q", got)
	}
	if got := lines(t, s, api.RecordQuery{ID: "busy", Limit: 1000}); len(got) != 1000 {
		t.Errorf("got %d of the newest 1000", len(got))
	}
	if size := sizeOf(t, dir); size > int64(api.MiB)/3 {
		t.Errorf("routine takes %d bytes", size)
	}
}

func TestOldRecordsGo(t *testing.T) {
	var days atomic.Int64
	dir := t.TempDir()
	s := open(t, dir, func() time.Time { return noon.AddDate(0, 0, int(days.Load())) })
	s.Add(entry("moved", "a"))
	s.flush()
	days.Store(29)
	if s.flush(); len(lines(t, s, api.RecordQuery{})) != 1 {
		t.Error("gone after 29 days")
	}
	days.Store(32)
	if s.flush(); len(lines(t, s, api.RecordQuery{})) != 0 || sizeOf(t, dir) != 0 {
		t.Error("there after 32 days")
	}
}

func TestTornLine(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, atNoon)
	s.Add(entry("created", "a"))
	s.Add(entry("changed", "a"))
	s.Close()
	name := s.shelves[decision].path(s.shelves[decision].files[0])
	if err := os.Truncate(name, sizeOf(t, dir)-9); err != nil {
		t.Fatal(err)
	}
	s = open(t, dir, atNoon)
	s.Add(entry("removed", "a"))
	s.flush()
	if got, want := lines(t, s, api.RecordQuery{}), []string{"created text", "removed text"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDiskThatFails(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	if err := os.WriteFile(dir, nil, 0o600); err != nil { // no directory can be made there
		t.Fatal(err)
	}
	s := open(t, dir, atNoon)
	s.Add(entry("moved", "rare"))
	for range maxWaiting + 5 {
		s.Add(entry("woken", "busy"))
	}
	if s.flush(); len(lines(t, s, api.RecordQuery{ID: "rare"})) != 1 {
		t.Error("a record that waits is not found")
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	s.flush()
	s.Close()
	s = open(t, dir, atNoon)
	if got := lines(t, s, api.RecordQuery{Limit: 1}); len(got) != 1 || !strings.HasPrefix(got[0], "gap a server could not keep 5 records") {
		t.Errorf("got %q", got)
	}
	if len(lines(t, s, api.RecordQuery{ID: "rare"})) != 1 {
		t.Error("the decision is lost")
	}
}

// replay applies commands to a new state, as a server does at its start.
func replay(t *testing.T, s *Store, commands []state.Command) {
	t.Helper()
	st := state.New()
	st.Observe(s.Applied)
	for i, c := range commands {
		c.Time = noon.Add(time.Duration(i) * time.Second)
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if results, err := st.Apply(state.Entry(b)); err != nil || results[0][0].Err != nil {
			t.Fatalf("%s: %v %v", b, err, results)
		}
	}
}

func describe(name string, version int) state.Command {
	return state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: "id-" + name, Name: name, Version: "1", StateVersion: version}}}
}

func service(command string, env map[string]string, memory api.Size) state.Command {
	s := api.Service{Name: "app", Command: command, Env: env, MemoryLimit: memory, MaxInstances: 5}
	return state.Command{PutService: &state.PutService{Service: s}}
}

func place(node string, generation uint64, why string) state.Command {
	p := state.Placement{Ref: api.Ref{Service: "app", ID: "a"}, Node: "id-" + node, Generation: generation, Why: why}
	return state.Command{Place: &state.Place{Placements: []state.Placement{p}}}
}

func shop(weight int) state.Command {
	r := api.Route{Name: "shop", Hosts: []string{"shop.test"}, Backends: []api.Backend{{Service: "app", Instance: "a", Weight: &weight}}}
	return state.Command{PutRoute: &state.PutRoute{Route: r}, Actor: "ann\x1b[2J"}
}

var (
	instance = state.Command{PutInstance: &state.PutInstance{Instance: api.Instance{Service: "app", ID: "a", Desired: api.DesiredRunning}}}
	n2Down   = state.Command{NodeStatus: &state.NodeStatus{ID: "id-n2", Status: api.NodeDown, Reason: "no answer for 5s", At: noon}}
)

func TestCommandsAreToldOnce(t *testing.T) {
	commands := []state.Command{
		describe("n1", state.StateVersion), describe("n2", state.StateVersion),
		service("run SECRET", map[string]string{"A": "SECRET", "B": "SECRET"}, 0),
		service("run SECRET2", map[string]string{"A": "SECRET2", "C": "SECRET"}, api.GiB),
		instance, place("n2", 1, "new: best of 2 nodes, 3% full with it"), shop(100), shop(10), n2Down, place("n1", 2, "n2 is down: its replica is there"),
	}
	want := []string{
		"joined it has joined the cluster, with ten 1", "joined it has joined the cluster, with ten 1", "created service app",
		"changed variable A changed, variable C set, variable B removed, its command has changed, memory_limit from 0B to 1GiB",
		"created it is set to run, with weight 100", "placed on n2, because it is new, and n2 suits it best of 2 servers (3% full with it)",
		"created route shop: shop.test to app:a=100 ann [2J",
		"changed backends from app:a=100 to app:a=10 ann [2J", "down no answer for 5s",
		"moved from n2 to n1: n2 is down, and its replica is there",
	}
	dir := t.TempDir()
	start := func(commands []state.Command, want []string) int64 {
		t.Helper()
		s := open(t, dir, atNoon)
		replay(t, s, commands)
		s.Close()
		if got := lines(t, s, api.RecordQuery{}); !slices.Equal(got, want) {
			t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		return sizeOf(t, dir)
	}
	start(commands[:6], want[:6])
	if first, second := start(commands, want), start(commands, want); second != first {
		t.Errorf("a replay has added %d bytes", second-first)
	}
	if err := os.Truncate(filepath.Join(dir, positionFile), 3); err != nil {
		t.Fatal(err)
	}
	start(commands, want)

	q := api.RecordQuery{Node: "n2", Since: noon.Add(8 * time.Second), Until: noon.Add(10 * time.Second)}
	if got := lines(t, open(t, dir, atNoon), q); !slices.Equal(got, want[8:]) {
		t.Errorf("of n2: %q", got)
	}
}

func TestOlderMemberLeavesThingsUnknown(t *testing.T) {
	s := open(t, t.TempDir(), atNoon)
	replay(t, s, []state.Command{describe("n1", 4), describe("n2", 4), service("run", nil, 0), instance, place("n2", 1, ""), n2Down, place("n1", 2, "")})
	got := lines(t, s, api.RecordQuery{ID: "a"})
	if len(got) != 3 || !strings.HasSuffix(got[0], " unknown") || !strings.HasSuffix(got[2], "unknown, because a server runs an older ten; n2 was down then") {
		t.Errorf("got %q", got)
	}
}

// FuzzScan: whatever a file holds, a whole line after it is found.
func FuzzScan(f *testing.F) {
	line := fmt.Sprintf(`{"at":%q,"kind":"moved","id":"a"}`, noon.Format(time.RFC3339))
	for _, seed := range []string{"", "\x00\x00", line[:20], line + line, `{"at":"`, line + "\n\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, damage string) {
		filter := newFilter(api.RecordQuery{ID: "a"})
		if found := filter.scan(nil, []byte(damage+"\n"+line+"\n")); len(found) == 0 || found[0].Kind != "moved" {
			t.Errorf("found %v", found)
		}
	})
}

func TestRolloutStepsHaveTheirActor(t *testing.T) {
	s := open(t, t.TempDir(), atNoon)
	next := service("run again", nil, 0)
	next.PutService.Rollout, next.Actor = true, "ann"
	pause := state.Command{Steer: &state.Steer{Service: "app", Action: api.ActionPause}, Actor: "bob"}
	running := api.Report{Ref: api.Ref{Service: "app", ID: "a"}, Observed: api.Observed{State: api.StateRunning, Generation: 1, ServiceRevision: 2}}
	replay(t, s, []state.Command{
		describe("n1", state.StateVersion), service("run", nil, 0), instance, place("n1", 1, "new"),
		{Report: &state.Report{Node: "id-n1", Reports: []api.Report{running}}},
		next, pause,
	})
	want := []string{"changed its command has changed ann", "rollout revision 6: command ann", "rollout revision 6 is paused bob"}
	if got := lines(t, s, api.RecordQuery{Service: "app", Limit: 3}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMetricsAreToldWithoutTheirQuery(t *testing.T) {
	commands := []state.Command{describe("n1", state.StateVersion)}
	for _, path := range []string{"", "/metrics", "/m?key=SECRET", "/m?key=SECRET2"} {
		c := service("run", nil, 0)
		c.PutService.Service.Metrics = path
		commands = append(commands, c)
	}
	s := open(t, t.TempDir(), atNoon)
	replay(t, s, commands)
	want := []string{"changed metrics from none to /metrics", "changed metrics from /metrics to /m", "changed its setting metrics has changed"}
	if got := lines(t, s, api.RecordQuery{Limit: 3}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
