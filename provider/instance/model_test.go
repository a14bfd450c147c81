package instance

import (
	"reflect"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/modeltest"
)

func TestRoundTrip(t *testing.T) {
	valid := func(seed int) *api.Instance {
		i := modeltest.Filled[api.Instance](seed)
		i.Settings = nil // see TestSettingsRoundTrip
		return i
	}
	modeltest.RoundTrip[Model, api.Instance](t, resourceSchema(),
		func() *Model { return &Model{Timeouts: managed.NoTimeouts()} }, valid,
		"Source", "SourceNode", "Fleet", "Revision", "CreatedAt", "CreateKey", "RetiredAt", "Node", "Generation", "Previous", "DataNode", "Ending", "ServiceRevision", "Unfit", "Observed", "Settings")
}

// Every field of the settings that users write is an attribute, and belongs to Terraform once named.
func TestSettingsRoundTrip(t *testing.T) {
	want := modeltest.Filled[api.Settings](1)
	want.SecretEnv, want.Sealed, want.InFile, want.Revision = nil, nil, nil, 0
	want.CPUShares, want.CPULimit, want.IOLimit, want.StorageQuota = 1, 2, 3, 4
	m := SettingsOf(want)
	named, rest := m.split(want)
	if got := m.expanded(); !reflect.DeepEqual(got, want) || !named.Equal(want) || !rest.Empty() {
		t.Errorf("%+v became %+v, of which %+v is named", want, got, named)
	}
}
