package proxy

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"golang.org/x/crypto/bcrypt"

	"github.com/tenement-fleet/tenement/api"
)

// annOnly returns a guard for the user ann with the password sesame.
func annOnly(t testing.TB, allow ...string) *api.Guard {
	hash, err := bcrypt.GenerateFromPassword([]byte("sesame"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return &api.Guard{Allow: allow, Users: []api.GuardUser{{Name: "ann", Hash: string(hash)}}}
}

// guard stores a route for a path of shop.test that leads to app:v1.
func (g *rig) guard(name, path string, guard *api.Guard, change ...func(*api.Route)) {
	r := &api.Route{Name: name, Hosts: []string{"shop.test"}, Paths: []string{path}, Backends: []api.Backend{backend("app:v1", 100)}, Guard: guard}
	for _, f := range change {
		f(r)
	}
	r.SetDefaults()
	g.router.PutRoute(r)
}

// wants checks the status of each URL. A URL may begin with user:password@.
func (g *rig) wants(status int, urls ...string) {
	g.t.Helper()
	for _, url := range urls {
		if got, body := g.get(url); got != status {
			g.t.Errorf("%s: got %d, want %d: %s", url, got, status, body)
		}
	}
}

// credentials answers with every field that might carry a password.
func credentials(w http.ResponseWriter, r *http.Request) {
	for name, values := range r.Header {
		if strings.Contains(name, "Authorization") {
			_, _ = io.WriteString(w, values[0])
		}
	}
}

func TestPassword(t *testing.T) {
	g := newRig(t)
	ref, ep := g.declare("app:v1", 100), g.backend(credentials)
	g.waker.set(func(context.Context, api.Ref) error { g.router.Open(ref, ep); return nil })
	g.guard("shop", "/", annOnly(t))
	res, _ := g.do(g.request(http.MethodPost, "shop.test/", strings.NewReader("body")))
	if got := res.Header.Get("WWW-Authenticate"); res.StatusCode != 401 || got != `Basic realm="shop", charset="UTF-8"` {
		t.Errorf("got %d, %q", res.StatusCode, got)
	}
	g.wants(401, "ann:wrong@shop.test/", "bob:sesame@shop.test/", "SHOP.Test.:80/", "shop.test//x/../y", "v1.app.localhost/")
	grpc := g.request(http.MethodPost, "shop.test/", nil)
	grpc.Header.Set("Content-Type", "application/grpc")
	if res, _ := g.do(grpc); res.Header.Get("Grpc-Status") != "16" {
		t.Errorf("gRPC got %v", res.Header)
	}
	if n := g.waker.count(ref); n != 0 {
		t.Errorf("refused requests woke the instance %d times", n)
	}
	for _, url := range []string{"ann:sesame@shop.test/", "ann:sesame@v1.app.localhost/"} {
		if status, body := g.get(url); status != 200 || body != "" {
			t.Errorf("%s: got %d, and the program got %q", url, status, body)
		}
	}
	g.guard("shop", "/", &api.Guard{Allow: []string{"127.0.0.1"}})
	if status, body := g.get("own:login@shop.test/"); status != 200 || !strings.HasPrefix(body, "Basic ") {
		t.Errorf("without users: got %d, and the program got %q", status, body)
	}
}

func TestAllow(t *testing.T) {
	from := func(g *rig, url, forwardedFor string, want int) {
		t.Helper()
		r := g.request(http.MethodGet, url, nil)
		r.Header.Set("X-Forwarded-For", forwardedFor)
		if res, body := g.do(r); res.StatusCode != want {
			t.Errorf("%s from %s: got %d, want %d: %s", url, forwardedFor, res.StatusCode, want, body)
		}
	}
	direct := newRig(t)
	behind := newRig(t, func(c *Config) { c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	for _, g := range []*rig{direct, behind} {
		g.serve("app:v1", hello)
		g.guard("shop", "/", &api.Guard{Allow: []string{"192.0.2.0/24", "2001:db8::7"}})
	}
	from(direct, "shop.test/", "192.0.2.1", 403)
	for said, want := range map[string]int{
		"192.0.2.1": 200, "::ffff:192.0.2.1": 200, "2001:db8::7": 200, "198.51.100.1, 192.0.2.1, 127.0.0.1": 200,
		"2001:db8::8": 403, "192.0.2.1, 198.51.100.1": 403, "192.0.2.1, nonsense": 403, "": 403,
	} {
		from(behind, "shop.test/", said, want)
	}
	behind.guard("shop", "/", annOnly(t, "192.0.2.0/24"))
	from(behind, "ann:sesame@shop.test/", "198.51.100.1", 403)
	from(behind, "shop.test/", "192.0.2.1", 401)
	from(behind, "ann:sesame@shop.test/", "192.0.2.1", 200)
}

func TestGuardedPathSpellings(t *testing.T) {
	g := newRig(t)
	g.serve("app:v1", hello)
	g.guard("site", "/", nil)
	g.guard("admin", "/admin", annOnly(t))
	sent := func(host string, want int, targets ...string) {
		t.Helper()
		for _, target := range targets {
			if res, _, _ := g.raw("GET " + target + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n"); res.StatusCode != want {
				t.Errorf("%s %s: got %d, want %d", host, target, res.StatusCode, want)
			}
		}
	}
	for _, host := range []string{"shop.test", "v1.app.localhost"} {
		sent(host, 200, "/", "/administrator", "/x/admin", "/a//b", "/a%2Fb", "/x?/admin")
		sent(host, 401, "/admin", "/admin/", "/admin//x", "/%61dmin", "/admin%2Fx", "http://"+host+"/admin")
		sent(host, 400, "/ADMIN", "//admin", "//host/admin", "/./admin", "/x/../admin", "/x/%2e%2e/admin", "/x/..;/admin", "/admin/../x",
			"/admin;x", "/admin#x", `/admin\x`, "/%2561dmin", "/admin%00", "http:admin", "http:ADMIN")
	}
	g.router.DeleteRoute("admin")
	sent("shop.test", 200, "/admin", "/x/../ADMIN")
	g.guard("site", "/", annOnly(t))
	g.guard("hooks", "/hooks", nil)
	sent("shop.test", 200, "/hooks/a", "/hooks/a%2Fb")
	sent("shop.test", 400, "/hooks/../secret", "/hooks%2Fa")
	sent("shop.test", 401, "/HOOKS", "/secret")
}

func TestGuardOnDefaultHosts(t *testing.T) {
	g := newRig(t)
	g.service("app", func(s *api.Service) { s.SpawnOnRequest = true })
	g.serve("app:v1", hello)
	g.router.Open(g.place("app:blue-0", "", func(i *api.Instance) { i.Fleet = "blue" }), g.backend(hello))
	to := func(b api.Backend) func(*api.Route) { return func(r *api.Route) { r.Backends = []api.Backend{b} } }
	nobody := &api.Guard{Allow: []string{"192.0.2.1"}}

	g.guard("shop", "/", nobody)
	g.wants(403, "v1.app.localhost/")
	g.wants(200, "blue-0.app.localhost/", "app.localhost/")
	g.guard("shop", "/", nobody, to(api.Backend{Service: "app", Fleet: "blue"}))
	g.wants(403, "blue-0.app.localhost/")
	g.wants(200, "v1.app.localhost/")
	g.guard("shop", "/", nobody, to(backend("app", 0)))
	g.wants(403, "v1.app.localhost/", "blue-0.app.localhost/", "app.localhost/", "uncreated.app.localhost/")
	g.guard("deep", "/deep", annOnly(t))
	g.wants(401, "v1.app.localhost/deep")
	g.router.DeleteRoute("deep")
	g.guard("shop", "/", &api.Guard{Allow: nobody.Allow, OpenDefaultHosts: true}, to(backend("app", 100)))
	g.wants(200, "v1.app.localhost/", "app.localhost/")
	g.wants(403, "shop.test/")

	g.guard("shop", "/", nobody, to(backend("later", 100)))
	g.service("later", nil)
	g.wants(403, "later.localhost/")
	g.router.ResetRoutes(func(func(*api.Route) bool) {})
	g.wants(503, "later.localhost/")
}

// A guard judges a request before a pause holds it, and again when the pause ends.
func TestGuardAndModes(t *testing.T) {
	g := newRig(t)
	g.serve("app:v1", credentials)
	mode := func(m api.RouteMode) func(*api.Route) { return func(r *api.Route) { r.Mode = m } }
	for _, m := range []api.RouteMode{api.RouteMaintenance, api.RoutePause} {
		g.guard("shop", "/", annOnly(t), mode(m))
		g.wants(401, "shop.test/")
	}
	for _, c := range []struct {
		url           string
		before, after *api.Guard
		want          int
	}{
		{"shop.test/", nil, annOnly(t), 401},
		{"ann:sesame@shop.test/", annOnly(t), annOnly(t), 200},
		{"ann:sesame@shop.test/", annOnly(t), nil, 200},
	} {
		g.guard("shop", "/", c.before, mode(api.RoutePause))
		go func() {
			eventually(t, "the request is held", func() bool { return g.proxy.pauses.Waiting() == 1 })
			g.guard("shop", "/", c.after)
		}()
		if status, body := g.get(c.url); status != c.want || status == 200 && body != "" {
			t.Errorf("%s: got %d %q, want %d", c.url, status, body, c.want)
		}
	}
}

func TestGuardedWebSocket(t *testing.T) {
	g := newRig(t)
	g.serve("app:v1", echo)
	g.guard("shop", "/", annOnly(t))
	for url, want := range map[string]int{"ws://shop.test/": 401, "ws://ann:sesame@shop.test/": 101} {
		c, res, err := websocket.Dial(t.Context(), url, &websocket.DialOptions{HTTPClient: g.client})
		if res == nil || res.StatusCode != want {
			t.Errorf("%s: got %v, %v", url, res, err)
		}
		if err == nil {
			_ = c.CloseNow()
		}
	}
}

// The first server judges a request. A client can't pose as that server.
func TestGuardAcrossServers(t *testing.T) {
	rigs, _ := fleet(t, "a", "b")
	for _, g := range rigs {
		g.place("app:v1", "b")
		g.guard("shop", "/", annOnly(t, "127.0.0.1"))
	}
	rigs["b"].router.Open(api.Ref{Service: "app", ID: "v1"}, rigs["b"].backend(credentials))
	for _, g := range rigs {
		r := g.request(http.MethodGet, "shop.test/", nil)
		r.Header.Set(HeaderInstance, "app:v1")
		if res, _ := g.do(r); res.StatusCode != 401 {
			t.Errorf("got %d", res.StatusCode)
		}
		if status, body := g.get("ann:sesame@shop.test/"); status != 200 || body != "" {
			t.Errorf("got %d, and the program got %q", status, body)
		}
	}
}

func TestOpenRoutesAllocateNothing(t *testing.T) {
	g := newRig(t)
	g.declare("app:v2", 100)
	g.guard("shop", "/admin", annOnly(t))
	g.guard("open", "/", nil, func(r *api.Route) { r.Hosts = []string{"open.test"} })
	for _, url := range []string{"open.test/a/b", "v2.app.localhost/a/b"} {
		r := g.request(http.MethodGet, url, nil)
		if n := testing.AllocsPerRun(100, func() { _, _ = g.proxy.awaitRoute(r) }); n != 0 {
			t.Errorf("%s: %v allocations", url, n)
		}
	}
}
