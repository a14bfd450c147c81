package httpapi

import (
	"net/http"
	"strings"
	"testing"
)

func TestStartPageNamesNobodyInPublic(t *testing.T) {
	for name, change := range map[string]func(*http.Request, *Config){
		"":                func(*http.Request, *Config) {},
		"another machine": func(r *http.Request, _ *Config) { r.RemoteAddr = "192.0.2.1:9" },
		"a foreign name":  func(r *http.Request, _ *Config) { r.Host = "127.0.0.1.example.com" },
		"Caddy":           func(r *http.Request, _ *Config) { r.Header.Set("X-Forwarded-For", "192.0.2.1") },
		"nginx":           func(r *http.Request, _ *Config) { r.ProtoMinor = 0 },
		"a public domain": func(_ *http.Request, c *Config) { c.Domain = "example.com" },
		"an instance":     func(_ *http.Request, c *Config) { c.FromPerson = func(*http.Request) bool { return false } },
	} {
		r := request("", "GET", "http://localhost:8080/", "")
		r.RemoteAddr = "[::1]:9"
		w := newFixture(t, func(c *Config) {
			c.Domain, c.FromPerson = "localhost", func(*http.Request) bool { return true }
			change(r, c)
		}).do(r)
		if w.Code != 200 || strings.Contains(w.Body.String(), "notes") != (name == "") {
			t.Errorf("%q: got %d %s", name, w.Code, w.Body)
		}
	}
}
