package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestGuardValidate(t *testing.T) {
	allow := func(all ...string) api.Guard { return api.Guard{Allow: all} }
	user := func(name, password string) api.Guard {
		return api.Guard{Users: []api.GuardUser{{Name: name, Password: password}}}
	}
	for _, c := range []struct {
		guard api.Guard
		field string
	}{
		{allow("203.0.113.7", "10.0.0.0/8", "::1", "2001:DB8::/32", "0.0.0.0/0"), ""},
		{user("zoë@example.com", "sesame: with spaces"), ""},
		{user("ann", ""), ""},
		{allow(""), "guard.allow"},
		{allow("example.com"), "guard.allow"},
		{allow("10.0.0.5/8"), "guard.allow"},
		{allow("10.0.0.0/33"), "guard.allow"},
		{allow("::ffff:10.0.0.1"), "guard.allow"},
		{allow("fe80::1%eth0"), "guard.allow"},
		{allow("::1", "::1"), "guard.allow"},
		{user("", "sesame"), "guard.users.name"},
		{user("a b", "sesame"), "guard.users.name"},
		{user("ann:sesame", ""), "guard.users.name"},
		{user("ann", "sesame\n"), "guard.users.password"},
		{user("ann", strings.Repeat("sesame", 13)), "guard.users.password"},
		{api.Guard{Users: []api.GuardUser{{Name: "ann"}, {Name: "ann"}}}, "guard.users"},
	} {
		err, field := c.guard.Validate(), ""
		if all := api.FieldsOf(err); len(all) > 0 {
			field = all[0].Field
		}
		if field != c.field || strings.Contains(fmt.Sprint(err), "sesame") {
			t.Errorf("%+v: got %v, want an error of %q without the password", c.guard, err, c.field)
		}
	}
}

func TestRouteRedacted(t *testing.T) {
	r := filled[api.Route](1)
	if text := asJSON(t, r.Redacted()); strings.Contains(text, "password") || strings.Contains(text, "hash") {
		t.Errorf("got %s", text)
	}
	if !r.Equal(filled[api.Route](1)) {
		t.Error("the route itself was changed")
	}
}
