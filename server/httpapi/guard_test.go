package httpapi

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/password"
)

func staging(guard string) string {
	return `{"name":"staging","hosts":["staging.test"],"backends":[{"service":"notes","instance":"alice"}],"guard":` + guard + `}`
}

func TestPasswordIsHashedAndHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, cancel := context.WithCancel(t.Context())
		w, ended := f.open(request("admin", "GET", "/api/events?index=1", "").WithContext(ctx))
		body := staging(`{"users":[{"name":"ann","password":"squeamish"}]}`)
		var put, changed, read, listed json.RawMessage
		f.admin(t, 200, "PUT", "/api/routes/staging", body, &put)
		first := guardIn(f.cluster.View(), "staging")
		if u := first.Users[0]; u.Password != "" || !password.Matches(u.Hash, "squeamish") {
			t.Errorf("stored %+v", u)
		}
		f.admin(t, 200, "POST", "/api/routes", `{"put":[{"route":`+body+`}]}`, &changed)
		if !guardIn(f.cluster.View(), "staging").Equal(first) {
			t.Error("the same password got another hash")
		}
		f.admin(t, 200, "GET", "/api/routes/staging", "", &read)
		f.admin(t, 200, "GET", "/api/routes", "", &listed)
		synctest.Wait()
		events, _ := w.take()
		cancel()
		<-ended
		for _, text := range []string{string(put), string(changed), string(read), string(listed), events} {
			if !strings.Contains(text, `"users":[{"name":"ann"}]`) || strings.Contains(text+f.audit.String(), "squeamish") || strings.Contains(text, "$2a$") {
				t.Errorf("got %s", text)
			}
		}
		f.admin(t, 200, "PUT", "/api/routes/staging", string(read), nil)
	})
}

// A slip in a guard is refused, because it might open the route. No refusal repeats a password.
func TestBadGuards(t *testing.T) {
	f := newFixture(t)
	for _, body := range []string{
		staging(`{"alow":["::1"]}`), staging(`{"Allow":["::1"]}`), staging(`{"allow":["::1"],"allow":[]}`), staging(`{"allow":["nowhere"]}`),
		staging(`{"users":["ann:squeamish"]}`), staging(`{"users":{"ann":"squeamish"}}`), staging(`{"users":[null]}`), staging(`"squeamish"`),
		staging(`{"users":[{"name":"ann","pasword":"squeamish"}]}`), staging(`{"users":[{"name":"ann","hash":"squeamish"}]}`),
		staging(`{"users":[{"name":"ann","password":"squeamish\n"}]}`), staging(`{"users":[{"name":"ann:squeamish"}]}`),
		strings.Replace(staging(`{"allow":["::1"]}`), "guard", "gaurd", 1),
	} {
		var one, several json.RawMessage
		f.admin(t, 400, "PUT", "/api/routes/staging", body, &one)
		f.admin(t, 400, "POST", "/api/routes", `{"put":[{"route":`+body+`}]}`, &several)
		if text := string(one) + string(several) + f.audit.String(); strings.Contains(text, "squeamish") {
			t.Errorf("%s: got %s", body, text)
		}
	}
}

func TestUnguardedWays(t *testing.T) {
	f := newFixture(t)
	f.admin(t, 204, "DELETE", "/api/routes/notes", "", nil)
	ways := func(name, body string, want ...string) {
		t.Helper()
		f.admin(t, 200, "PUT", "/api/routes/"+name, body, nil)
		var r api.RouteStatus
		f.admin(t, 200, "GET", "/api/routes/staging", "", &r)
		if len(r.Unguarded) != len(want) {
			t.Fatalf("%s: got %q, want %q", body, r.Unguarded, want)
		}
		for i := range want {
			if !strings.Contains(r.Unguarded[i], want[i]) {
				t.Errorf("%s: got %q, want %q", body, r.Unguarded[i], want[i])
			}
		}
	}
	const whole = `"backends":[{"service":"notes"}]`
	ways("staging", staging(`null`))
	ways("staging", staging(`{"allow":["::1"]}`), "ten weight notes:alice 0")
	ways("staging", staging(`{"allow":["::1"],"open_default_hosts":true}`), "--default-hosts guarded")
	ways("staging", `{"hosts":["staging.test"],"paths":["/admin"],"guard":{"allow":["::1"]},`+whole+`}`)
	ways("site", `{"hosts":["staging.test"],`+whole+`}`)
	ways("site", `{"hosts":["site.test"],"paths":["/shop"],`+whole+`}`)
	ways("site", `{"hosts":["site.test"],"backends":[{"service":"other"}]}`)
	ways("site", `{"hosts":["site.test"],"backends":[{"service":"notes","instance":"alice"}]}`, "route site leads to notes without a guard")
}
