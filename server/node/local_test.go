package node

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
)

// TestNothingIsRemovedByAnOldState: a server that can't know the newest state does not say of data
// that they are nobody's: somebody may have got them since.
func TestNothingIsRemovedByAnOldState(t *testing.T) {
	l := local{Agent: new(agent.Agent), storage: openStorage(t, tempDir(t)), node: grantingNode{moved(t), api.Errorf(api.CodeUnavailable, "there is no leader")}}
	for what, call := range map[string]func() ([]api.Leftover, error){
		"list": func() ([]api.Leftover, error) { return l.Leftovers(t.Context()) },
		"remove": func() ([]api.Leftover, error) {
			return l.RemoveLeftovers(t.Context(), []api.Leftover{{Path: "app/one"}})
		},
	} {
		if _, err := call(); api.CodeOf(err) != api.CodeUnavailable {
			t.Errorf("%s without a leader: %v", what, err)
		}
	}
}
