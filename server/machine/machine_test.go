package machine

import (
	"errors"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestCheckQuota: what the machine lacks is named, and what works without it.
func TestCheckQuota(t *testing.T) {
	lacks := map[string]string{"storage_quota": "ten is not root"}
	hard, soft := &api.Service{StorageQuota: api.MiB}, &api.Service{StorageQuota: api.MiB, StorageQuotaSoft: true}
	able := Abilities{Levels: api.Isolations(), Lacks: lacks}
	err := able.Check(hard)
	want := `storage_quota: got "1MiB", want a limit that this machine can enforce (ten is not root); storage_quota_soft = true has it measured only`
	if err == nil || err.Error() != want {
		t.Errorf("got %v\nwant %s", err, want)
	}
	if err := errors.Join(able.Check(soft), able.Check(&api.Service{}), Abilities{Levels: api.Isolations()}.Check(hard)); err != nil {
		t.Error(err)
	}
}
