package route

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestInternalServiceHasNoDefaultHosts(t *testing.T) {
	r, err := New(Config{Domain: "example.com", Default: "db", Subdomain: map[string]string{"admin": "db"}})
	if err != nil {
		t.Fatal(err)
	}
	one := api.Ref{Service: "db", ID: "one"}
	r.PutService(&api.Service{Name: "db", Internal: true})
	r.PutInstance(&api.Instance{Service: "db", ID: "one", Desired: api.DesiredRunning})
	for host, onPort := range map[string]Kind{"db.example.com": Weighted, "one.db.example.com": Direct, "new.db.example.com": Direct} {
		if m := r.Match(host, "/"); m != (Match{}) || r.Knows(host) || r.MatchListen(host).Kind != onPort {
			t.Errorf("%s: got %+v, known %t, %s on a listen port", host, m, r.Knows(host), r.MatchListen(host).Kind)
		}
	}
	for _, host := range []string{"example.com", "admin.example.com"} {
		if m := r.Match(host, "/"); m.Kind != Weighted {
			t.Errorf("%s of [routing]: got %s", host, m.Kind)
		}
	}
	if m, err := r.Reach(Call{From: api.Ref{Service: "shop", ID: "one"}, To: one}); err != nil || m.Kind != Direct {
		t.Errorf("a call: got %s, %v", m.Kind, err)
	}
}
