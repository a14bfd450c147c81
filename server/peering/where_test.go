package peering

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/consensus/transport"
)

// trio is a cluster of n1, n2 and n3 as n1 sees it.
type trio struct {
	*state.Store
	nodes   map[string]*fake
	leaders []string // the answers of Leader, the last one for ever

	mu      sync.Mutex
	dialled []string
}

func (*trio) ID() string       { return "n1" }
func (c *trio) IsLeader() bool { return c.leaders[0] == "n1" }

func (c *trio) Leader() (id, address string, ok bool) {
	if id = c.leaders[0]; len(c.leaders) > 1 {
		c.leaders = c.leaders[1:]
	}
	return id, "", id != ""
}

type wired struct{ *fake }

func (w wired) RoundTrip(r *http.Request) (*http.Response, error) {
	return recorded(Handler(w.config()), r), nil
}

// newTrio places the instance ref on owner.
func newTrio(t *testing.T, owner string) (*trio, *Cluster) {
	t.Helper()
	c := &trio{Store: state.New(), nodes: map[string]*fake{}}
	apply := func(command state.Command) {
		command.Time = time.Now()
		b, err := command.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if res, err := c.Apply(state.Entry(b)); err != nil || res[0][0].Err != nil {
			t.Fatal(err, res)
		}
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		n := api.Node{ID: id, Name: "name-" + id}
		n.SetDefaults()
		apply(state.Command{PutNode: &state.PutNode{Node: n}})
		c.nodes[id] = &fake{known: func(string) bool { return true }}
	}
	svc, in := api.Service{Name: ref.Service, Command: "app"}, api.Instance{Service: ref.Service, ID: ref.ID}
	svc.SetDefaults()
	in.SetDefaults()
	apply(state.Command{PutService: &state.PutService{Service: svc}})
	apply(state.Command{PutInstance: &state.PutInstance{Instance: in}})
	apply(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: ref, Node: owner, Generation: 1}}}})
	return c, &Cluster{State: c, Here: c.nodes["n1"].config(), Client: &Client{To: func(id string) *http.Client {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dialled = append(c.dialled, id)
		return &http.Client{Transport: wired{c.nodes[id]}}
	}}}
}

func TestAtLeader(t *testing.T) {
	for name, tt := range map[string]struct {
		leaders      []string
		n2           error
		dialled, ran string
		code         api.Code
	}{
		"here":              {leaders: []string{"n1"}, ran: "n1"},
		"after an election": {leaders: []string{"", "", "n2"}, dialled: "n2", ran: "n2"},
		"deposed":           {leaders: []string{"n2", "n3"}, n2: consensus.ErrNotLeader, dialled: "n2 n3", ran: "n3"},
		"may have happened": {leaders: []string{"n2", "n3"}, n2: api.Errorf(api.CodeTimeout, "slow"), dialled: "n2", code: api.CodeTimeout},
		"no leader":         {leaders: []string{""}, code: api.CodeUnavailable},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, cl := newTrio(t, "n1")
			c.leaders, c.nodes["n2"].err = tt.leaders, tt.n2
			_, err := Promote.Do(t.Context(), cl, "n")
			if api.CodeOf(err) != tt.code || strings.Join(c.dialled, " ") != tt.dialled {
				t.Errorf("%s: dialled %v: %v", name, c.dialled, err)
			}
			for id, f := range c.nodes {
				if (f.done != "") != (id == tt.ran) {
					t.Errorf("%s: %s did %q", name, id, f.done)
				}
			}
		})
	}
}

func TestAtOwner(t *testing.T) {
	for owner, want := range map[string]string{"n1": "busy", "n3": "on node name-n3: busy"} {
		c, cl := newTrio(t, owner)
		c.nodes[owner].err = api.Errorf(api.CodeConflict, "busy")
		_, err := RestoreData.Do(t.Context(), cl, Named{ref, "a b"})
		if api.CodeOf(err) != api.CodeConflict || err.Error() != want || c.nodes[owner].done != "restore a b" || slices.Contains(c.dialled, "n1") {
			t.Errorf("%s did %q, dialled %v: %v", owner, c.nodes[owner].done, c.dialled, err)
		}
	}
}

func TestEverywhere(t *testing.T) {
	c, cl := newTrio(t, "n1")
	removed, err := RemoveLeftovers.DoEach(t.Context(), cl, func(node string) ([]api.Leftover, bool) {
		return []api.Leftover{{Path: node}}, node != "n2"
	})
	if err != nil || len(removed) != 2 || removed[1].Path != "n3" || !slices.Equal(c.dialled, []string{"n3"}) {
		t.Errorf("removed %v, dialled %v: %v", removed, c.dialled, err)
	}
	c.nodes["n2"].err = errors.New("a disk broke")
	if got, err := Usages.Do(t.Context(), cl, Empty{}); len(got) != 1 || api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "name-n2") {
		t.Errorf("Do returned %v, %v", got, err)
	}
	if got := Usages.Gather(t.Context(), cl, Empty{}); len(got) != 1 || len(got["n3"]) != 1 {
		t.Errorf("Gather returned %v", got)
	}
}

type deadNode struct{}

func (deadNode) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, &transport.Error{Node: "n2", Kind: transport.ErrRefused, Err: errors.New("dial tcp"), Dial: true}
}

func TestExecNamesADeadNode(t *testing.T) {
	_, cl := newTrio(t, "n2")
	cl.Client.HTTP1 = func(string) *http.Client { return &http.Client{Transport: deadNode{}} }
	_, err := cl.Exec(t.Context(), ref, api.ExecRequest{Command: []string{"true"}}, api.ExecStreams{})
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "name-n2: connection refused or ended; 'ten nodes'") {
		t.Errorf("got %v", err)
	}
}
