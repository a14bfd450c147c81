package route

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/modeltest"
)

func TestRoundTrip(t *testing.T) {
	modeltest.RoundTrip[Model, api.Route](t, resourceSchema(), func() *Model {
		texts := types.ListNull(types.StringType)
		spec := Spec{Hosts: texts, Paths: texts, Backends: types.ListNull(backendType), GuardSpec: GuardSpec{Allow: texts, Users: texts}}
		return &Model{Spec: spec, PasswordsWO: types.MapNull(types.StringType), Timeouts: managed.NoTimeouts()}
	}, modeltest.Filled[api.Route], "Source", "Revision", "CreatedAt", "CreateKey", "UpdatedAt", "Guard")
}

// The guard is several attributes. All of it but the passwords survives the model.
func TestGuardRoundTrip(t *testing.T) {
	r := modeltest.Filled[api.Route](1).Redacted()
	var m GuardSpec
	if m.flatten(r.Guard); !m.expand().Equal(r.Guard) {
		t.Errorf("%+v came out as %+v", r.Guard, m.expand())
	}
	if m.flatten(nil); m.expand() != nil {
		t.Errorf("no guard came out as %+v", m.expand())
	}
}
