package httpapi

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func fakeSessions() Sessions {
	return Sessions{
		Keys: func() [][32]byte { return [][32]byte{{1}} }, Cluster: func() string { return "ours" },
		SpendAt: func(context.Context, string, string) (bool, error) { return false, errors.New("unreachable") },
		Shared:  func(host string) bool { return host == "shared.test" }, Origin: func() string { return "http://127.0.0.1:8080" },
	}
}

func someAsset() string {
	all, err := os.ReadDir("../dashboard/dist/assets")
	if err != nil {
		panic(err)
	}
	return all[0].Name()
}

// browse makes the request of the dashboard's page at https://example.com.
func browse(cookie *http.Cookie, method, path, body string, headers ...string) *http.Request {
	r := request("", method, path, body, append([]string{"Sec-Fetch-Site", "same-origin"}, headers...)...)
	r.TLS = &tls.ConnectionState{}
	if cookie != nil {
		r.AddCookie(cookie)
	}
	return r
}

func signInBody(field, value string) string { return `{"` + field + `":"` + value + `"}` }

func (f *fixture) cookieFor(t *testing.T, field, value string) *http.Cookie {
	t.Helper()
	w := f.do(browse(nil, "POST", "/api/session", signInBody(field, value)))
	if w.Code != 200 || len(w.Result().Cookies()) != 1 {
		t.Fatalf("sign in: %d %s", w.Code, w.Body)
	}
	return w.Result().Cookies()[0]
}

func (f *fixture) session(t *testing.T, r *http.Request) (s api.Session) {
	t.Helper()
	if w := f.do(r); w.Code != 200 || json.Unmarshal(w.Body.Bytes(), &s) != nil {
		t.Fatalf("get session: %d %s", w.Code, w.Body)
	}
	return s
}

func (f *fixture) roleOf(t *testing.T, c *http.Cookie) api.Role {
	t.Helper()
	return f.session(t, browse(c, "GET", "/api/session", "")).Role
}

func TestSessionIsTheTokensEqual(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Domain = "example.com" })
	if got := f.session(t, browse(nil, "GET", "https://shared.test/api/session", "")); got != (api.Session{Shared: true}) {
		t.Errorf("nobody is told %+v", got)
	}
	admin, tenant := f.cookieFor(t, "token", secrets["admin"]), f.cookieFor(t, "token", secrets["tenant alice"])
	if !strings.HasPrefix(admin.Name, "__Host-") || !admin.Secure || !admin.HttpOnly || admin.SameSite != http.SameSiteStrictMode || admin.Path != "/" || admin.Domain != "" {
		t.Errorf("cookie %s", admin)
	}
	want := api.Session{Role: api.RoleTenant, Tenant: "alice", Domain: "example.com", ExpiresAt: f.now.Add(7 * 24 * time.Hour)}
	if got := f.session(t, browse(tenant, "GET", "/api/session", "")); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for path, want := range map[string]int{"/api/instances/notes:alice": 200, "/api/instances/notes:bob": 404, "/api/services": 403} {
		// The password is that of a guard on the same host.
		if w := f.do(browse(tenant, "GET", path, "", "Authorization", "Basic YTpi")); w.Code != want {
			t.Errorf("%s: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
	f.audit.take()
	f.do(browse(admin, "PUT", "/api/instances/notes:alice/weight", `{"weight":7}`))
	_, byCookie, _ := strings.Cut(f.audit.take(), `"msg"`)
	f.admin(t, 200, "PUT", "/api/instances/notes:alice/weight", `{"weight":7}`, nil)
	_, byToken, _ := strings.Cut(f.audit.take(), `"msg"`)
	byToken, _, _ = strings.Cut(byToken, `"index"`)
	if !strings.Contains(byToken, `"result":"ok"`) || !strings.HasPrefix(byCookie, byToken) {
		t.Errorf("audit by cookie %s, by token %s", byCookie, byToken)
	}
	w := f.do(browse(admin, "DELETE", "/api/session", ""))
	if gone := w.Result().Cookies(); w.Code != 204 || len(gone) != 1 || gone[0].Name != admin.Name || gone[0].MaxAge >= 0 || !gone[0].Secure {
		t.Errorf("sign out: %d %v", w.Code, gone)
	}
}

func TestSessionEnds(t *testing.T) {
	keys := func(k ...[32]byte) func(*Config) {
		return func(c *Config) { c.Sessions.Keys = func() [][32]byte { return k } }
	}
	cookie := newFixture(t).cookieFor(t, "token", secrets["tenant bob"])
	for name, tc := range map[string]struct {
		config func(*Config)
		change func(*fixture, *http.Request)
		holds  bool
	}{
		"another server":         {holds: true},
		"another port":           {change: func(_ *fixture, r *http.Request) { r.Host = "Example.com:8443" }, holds: true},
		"a secret being changed": {config: keys([32]byte{2}, [32]byte{1}), holds: true},
		"a changed secret":       {config: keys([32]byte{2})},
		"another cluster":        {config: func(c *Config) { c.Sessions.Cluster = func() string { return "theirs" } }},
		"another host":           {change: func(_ *fixture, r *http.Request) { r.Host = "b.example.com" }},
		"plain HTTP":             {change: func(_ *fixture, r *http.Request) { r.TLS = nil }},
		"a week later":           {change: func(f *fixture, _ *http.Request) { f.now = f.now.Add(7 * 24 * time.Hour) }},
		"a changed value":        {change: func(_ *fixture, r *http.Request) { r.Header.Set("Cookie", cookie.Name+"=x"+cookie.Value) }},
		"a revoked token":        {change: func(f *fixture, _ *http.Request) { _, _ = f.cluster.DeleteToken(t.Context(), tokenID("tenant bob")) }},
		"a new token of that id": {change: func(f *fixture, _ *http.Request) {
			_, _ = f.cluster.DeleteToken(t.Context(), tokenID("tenant bob"))
			_, _ = f.cluster.PutToken(t.Context(), &api.Token{ID: tokenID("tenant bob"), Role: api.RoleAdmin, SHA256: make([]byte, 32)}, nil)
		}},
		"a program's page": {change: func(_ *fixture, r *http.Request) { r.Header.Set("Sec-Fetch-Site", "same-site") }},
		"a program's WebSocket": {change: func(_ *fixture, r *http.Request) {
			r.Header.Del("Sec-Fetch-Site")
			r.Header.Set("Origin", "https://notes.example.com")
		}},
	} {
		f := newFixture(t)
		if tc.config != nil {
			f = newFixture(t, tc.config)
		}
		r := browse(cookie, "GET", "/api/instances", "")
		if tc.change != nil {
			tc.change(f, r)
		}
		for range 12 { // more than the failed attempts that are allowed
			if w := f.do(r); tc.holds && w.Code != 200 || !tc.holds && w.Code != 401 {
				t.Fatalf("%s: got %d %s", name, w.Code, w.Body)
			}
		}
		if w := f.do(request("bad token", "GET", "/api/instances", "")); w.Code != 401 {
			t.Errorf("%s: the cookie has counted as a failed attempt: %d", name, w.Code)
		}
		r.URL.Path = "/health/cluster"
		if w := f.do(r); w.Code != 503 { // the fixture has a node that is down
			t.Errorf("%s: public endpoint: %d %s", name, w.Code, w.Body)
		}
	}
}

func TestWhereOneSignsIn(t *testing.T) {
	for _, tc := range []struct{ from, url, proto, refusal string }{
		{"127.0.0.1:9", "http://localhost:8080", "", ""},
		{"[::1]:9", "http://127.0.0.1:8080", "", ""},
		{"192.0.2.1:9", "https://example.com", "", ""},
		{"10.0.0.1:9", "http://example.com", "https", ""},
		{"192.0.2.1:9", "http://localhost:8080", "", "ssh -L"},
		{"127.0.0.1:9", "http://example.com", "", "ssh -L"},
		{"192.0.2.1:9", "http://example.com", "https", "trusted_proxies"},
		{"127.0.0.1:9", "http://localhost:8080", "https", "trusted_proxies"},
		{"10.0.0.1:9", "http://example.com", "", "has not sent"},
		{"10.0.0.1:9", "https://example.com", "http", "has not sent"},
	} {
		f := newFixture(t, func(c *Config) { c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} })
		over := func(method, body string) *http.Request {
			r := request("", method, tc.url+"/api/session", body)
			if r.RemoteAddr = tc.from; tc.proto != "" {
				r.Header.Set("X-Forwarded-Proto", tc.proto)
			}
			return r
		}
		got, w := f.session(t, over("GET", "")).Refusal, f.do(over("POST", signInBody("token", secrets["admin"])))
		if ok := tc.refusal == ""; (got == "") != ok || !strings.Contains(got, tc.refusal) || (w.Code == 200) != ok || (len(w.Result().Cookies()) > 0) != ok {
			t.Errorf("%+v: refusal %q, and signing in gets %d %s", tc, got, w.Code, w.Body)
		}
	}
}

func TestFailedSignIns(t *testing.T) {
	f := newFixture(t)
	good, wrong := signInBody("token", secrets["admin"]), signInBody("token", fakeSecret("dddddddddddd"))
	for _, method := range []string{"POST", "DELETE"} {
		if w := f.do(browse(nil, method, "/api/session", good, "Sec-Fetch-Site", "same-site")); w.Code != 403 || len(w.Result().Cookies()) > 0 {
			t.Errorf("%s from a program's page: %d", method, w.Code)
		}
	}
	for _, body := range []string{`{}`, `{"token":"a","ticket":"b"}`} {
		if w := f.do(browse(nil, "POST", "/api/session", body)); w.Code != 400 {
			t.Errorf("%s: %d", body, w.Code)
		}
	}
	for n := range 11 {
		if w := f.do(browse(nil, "POST", "/api/session", wrong)); n < 10 && w.Code != 401 || n == 10 && w.Code != 429 {
			t.Errorf("attempt %d: %d", n+1, w.Code)
		}
	}
	cookie, log := f.cookieFor(t, "token", secrets["admin"]), f.audit.String()
	if strings.Count(log, `"remote":"192.0.2.1","action":"signIn","object":"/api/session","result":"unauthenticated"`) != 10 ||
		strings.Contains(log, "ten_") || strings.Contains(log, cookie.Value) {
		t.Errorf("audit log: %s", log)
	}
}

func TestTickets(t *testing.T) {
	f := newFixture(t)
	other := newFixture(t, func(c *Config) {
		c.NodeID = "elsewhere"
		c.Sessions.SpendAt = func(_ context.Context, node, id string) (bool, error) {
			return node == thisNode && f.SpendTicket(id), nil
		}
	})
	ticket := func(r *http.Request) (out api.SessionTicket) {
		if w := f.do(r); w.Code != 201 || json.Unmarshal(w.Body.Bytes(), &out) != nil {
			t.Fatalf("get ticket: %d %s", w.Code, w.Body)
		}
		return out
	}
	use := func(at *fixture, ticket string) *httptest.ResponseRecorder {
		return at.do(browse(nil, "POST", "/api/session", signInBody("ticket", ticket)))
	}
	ask := request("tenant alice", "POST", "/api/session/ticket", "")
	first := ticket(ask)
	cookie := other.cookieFor(t, "ticket", first.Ticket)
	if f.roleOf(t, cookie) != api.RoleTenant || first.Origin != "" || use(f, first.Ticket).Code != 401 || use(other, first.Ticket).Code != 401 {
		t.Errorf("a ticket signs in its owner, once: %+v", first)
	}
	if f.roleOf(t, &http.Cookie{Name: cookie.Name, Value: ticket(ask).Ticket}) != "" || use(f, cookie.Value).Code != 401 {
		t.Error("a ticket and a cookie pass for each other")
	}
	if w := f.do(browse(cookie, "POST", "/api/session/ticket", "")); w.Code != 403 {
		t.Errorf("a session renews itself: %d", w.Code)
	}
	var late api.SessionTicket
	for range 15 {
		late = ticket(ask)
	}
	if w := f.do(ask); w.Code != 429 {
		t.Errorf("the 17th unused ticket: %d", w.Code)
	}
	if f.now = f.now.Add(time.Minute); use(f, late.Ticket).Code != 401 {
		t.Error("a ticket works after a minute")
	}
	ticket(ask)

	local := ticket(request("", "POST", "/api/session/ticket", "").WithContext(localPeer(t.Context(), t)))
	cookie = f.cookieFor(t, "ticket", local.Ticket)
	if f.roleOf(t, cookie) != api.RoleAdmin || local.Origin == "" || !strings.Contains(f.audit.String(), `"token":"","remote":"192.0.2.1","action":"signIn"`) {
		t.Errorf("the local admin: %+v, %s", local, f.audit)
	}
	if f.now = f.now.Add(12 * time.Hour); f.roleOf(t, cookie) != "" {
		t.Error("the local admin's session lasts beyond 12 hours")
	}
}

func FuzzSessionCookie(f *testing.F) {
	for _, seed := range []string{"", ".", "e30.", "e30.AAAA", "a.b.c", `"`} {
		f.Add(seed)
	}
	fix := newFixture(f)
	name := fix.do(browse(nil, "DELETE", "/api/session", "")).Result().Cookies()[0].Name
	f.Fuzz(func(t *testing.T, value string) {
		if got := fix.session(t, browse(nil, "GET", "/api/session", "", "Cookie", name+"="+value)); got.Role != "" {
			t.Errorf("%q signs in", value)
		}
	})
}

func TestDashboardIsServed(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Stale = func() (time.Time, bool) { return time.Time{}, true } })
	for _, path := range []string{"/", "/api/dashboard/"} {
		w := f.do(request("", "GET", path, ""))
		if page := w.Body.String(); w.Code != 200 || !strings.Contains(page, "tenement is serving") || !strings.Contains(page, "/api/dashboard/assets/") {
			t.Errorf("%s: %d %s", path, w.Code, page)
		}
	}
	if w := f.do(request("", "GET", "/api/dashboard", "")); w.Code != 308 || w.Header().Get("Location") != "/api/dashboard/" {
		t.Errorf("without the slash: %d %v", w.Code, w.Header())
	}
	for _, name := range []string{"absent.js", "..%2Findex.html", "%2e"} {
		if w := f.do(request("", "GET", "/api/dashboard/assets/"+name, "")); w.Code != 404 || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %d %v", name, w.Code, w.Header())
		}
	}
	if strings.Contains(landing, "style") {
		t.Error("the start page has styles, which the dashboard's policy forbids")
	}
}
