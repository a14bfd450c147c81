package certificates

import (
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestInternalServiceHasCertificatesOnlyForListen(t *testing.T) {
	store := state.New()
	apply := func(c state.Command) {
		t.Helper()
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if res, err := store.Apply(state.Entry(b)); err != nil || res[0][0].Err != nil {
			t.Fatal(res, err)
		}
	}
	apply(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: "a", Name: "a", StateVersion: state.StateVersion, Eligibility: api.EligibilityEligible}}})
	for name, listen := range map[string]int{"cache": 0, "db": 5432} {
		apply(state.Command{PutService: &state.PutService{Service: api.Service{Name: name, Command: "true", Internal: true, Listen: listen, MaxInstances: 1}}})
		apply(state.Command{PutInstance: &state.PutInstance{Instance: api.Instance{Service: name, ID: "one", Desired: api.DesiredAsleep}}})
	}
	var got []string
	for _, w := range wanted(store.View(), "shop.test", nil, api.ACME{}, func(string) bool { return false }) {
		got = append(got, w.names...)
	}
	if want := []string{"shop.test", "db.shop.test", "one.db.shop.test"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
