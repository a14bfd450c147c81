package node

import (
	"crypto/rand"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestTheMaskCoversEveryRevisionAndTheInstance(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, ref := state.New(), api.Ref{Service: "app", ID: "a"}
	do := func(c state.Command) {
		t.Helper()
		b, err := c.Encode()
		must(err)
		results, err := store.Apply(state.Entry(b))
		must(err)
		must(results[0][0].Err)
	}
	one, err := secret.New(rand.Reader)
	must(err)
	keys, err := secret.NewKeyring(one)
	must(err)
	do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: "n", Name: "n", StateVersion: state.StateVersion}}})
	for _, value := range []string{"first", "second-{id}"} {
		do(state.Command{PutService: &state.PutService{Rollout: true, Service: api.Service{
			Name: "app", Command: "true", MaxInstances: 1, Env: map[string]string{"A": value, "B": "plain"}, SecretEnv: []string{"A"},
		}}})
		own := &api.Settings{SecretEnv: []string{"C"}, Sealed: map[string]string{"C": sealVariable(keys, ref, "C", "own")}}
		do(state.Command{PutInstance: &state.PutInstance{Instance: api.Instance{Service: "app", ID: "a", Settings: own}}})
	}
	if got, want := maskOf(keys, store.View(), ref)("first second-a own plain"), "*** ***a *** plain"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
