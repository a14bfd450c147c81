package replicas

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

func TestChoose(t *testing.T) {
	nodes := map[string]*api.Node{
		"near": {Zone: "a"}, "far": {Zone: "b"}, "far2": {Zone: "b"}, "farther": {Zone: "c"},
		"drained": {Zone: "d", Eligibility: api.EligibilityDraining},
	}
	for _, c := range []struct{ among, holders, want string }{
		{"near far", "near", "far"},
		{"far far2", "far", "far"},
		{"far far2", "far2", "far2"},
		{"near far far2 farther", "far2", "far2 farther"},
		{"near drained", "drained", "near"},
		{"drained", "", "drained"},
	} {
		var among []*api.Node
		for id := range strings.FieldsSeq(c.among) {
			nodes[id].ID = id
			among = append(among, nodes[id])
		}
		var got []string
		for _, n := range choose(&api.Replica{Nodes: strings.Fields(c.holders)}, len(strings.Fields(c.want)), &api.Node{Zone: "a"}, among) {
			got = append(got, n.ID)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// nodeState is the state as one node has it.
type nodeState struct {
	*state.Store
	t        *testing.T
	id       string
	applying *sync.Mutex
}

// placed returns the state of the node "holder". The tenant sleeps on the node "owner".
func placed(t *testing.T) nodeState {
	s := nodeState{state.New(), t, "holder", new(sync.Mutex)}
	s.do(state.Command{PutService: &state.PutService{Service: api.Service{Name: "app", MaxInstances: 1, StorageReplicas: 1}}})
	for _, id := range []string{"owner", "holder"} {
		s.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
	}
	s.do(state.Command{PutInstance: &state.PutInstance{Instance: api.Instance{Service: "app", ID: "a"}}})
	s.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: tenant, Node: "owner", Generation: 1}}}})
	s.do(state.Command{Report: &state.Report{Node: "owner", Reports: []api.Report{{Ref: tenant, Observed: api.Observed{State: api.StateAsleep, Generation: 1}}}}})
	return s
}

func (s nodeState) ID() string { return s.id }

func (s nodeState) ConsistentView(context.Context) (*state.View, error) { return s.View(), nil }

func (s nodeState) ReportReplicas(_ context.Context, reports []state.ReplicaReport) error {
	s.do(state.Command{ReportReplicas: &state.ReportReplicas{Node: s.ID(), Reports: reports}})
	return nil
}

func (s nodeState) do(c state.Command) {
	s.applying.Lock()
	defer s.applying.Unlock()
	b, err := c.Encode()
	must(s.t, err)
	results, err := s.Apply(state.Entry(b))
	must(s.t, err)
	must(s.t, results[0][0].Err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCleanKeepsWhatIsRecorded(t *testing.T) {
	ctx, now, s, ref := t.Context(), time.Now(), placed(t), tenant
	k := New(Config{Dir: t.TempDir(), State: s, Now: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)})
	hold := func(text string) chunks.ID {
		root, err := os.OpenRoot(t.TempDir())
		must(t, err)
		defer root.Close()
		must(t, root.WriteFile("file", []byte(text), 0o600))
		p, err := replica.Capture(ctx, root, replica.SinkFunc(func(ctx context.Context, c chunks.Chunk) error {
			return k.Receive(ctx, bytes.NewReader(c.AppendFrame(nil)))
		}), replica.CaptureOptions{})
		must(t, err)
		must(t, k.Hold(ctx, ref, p.ID))
		return p.ID
	}
	old, recorded := hold("old"), hold("recorded")
	s.do(state.Command{ReportReplicas: &state.ReportReplicas{Node: "owner", Reports: []state.ReplicaReport{
		{Generation: 1, Replica: api.Replica{Service: "app", ID: "a", Picture: recorded.String(), Nodes: []string{"holder"}}},
	}}})
	now = now.Add(2 * time.Hour)
	coming := hold("not recorded yet")
	must(t, k.clean(ctx))
	if !k.chunks.Complete(pinOf(recorded.String())) || !k.chunks.Complete(pinOf(coming.String())) {
		t.Error("a picture that is needed was removed")
	}
	if err := k.Hold(ctx, ref, old); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("the old picture is still there: %v", err)
	}

	must(t, os.RemoveAll(k.cfg.Dir))
	must(t, k.clean(ctx))
	if r := recordOf(s.View(), ref); len(r.Nodes) > 0 {
		t.Errorf("a lost replica is still recorded: %+v", r)
	}
}
