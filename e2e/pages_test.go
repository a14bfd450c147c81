package e2e

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// askWith makes a request with headers, given as names and values, and returns the answer's body.
func (s *ten) askWith(method, address, body string, headers ...string) string {
	s.t.Helper()
	req, err := http.NewRequest(method, "http://"+address, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.client.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(answer)
}

func TestPagesHelpOnLocalhostOnly(t *testing.T) {
	t.Parallel()
	s := startFleet(t, 2, appConfig("", "")+"[service.broken]\ncommand = \"false\"\nrestart = \"never\"\n").nodes[0]
	s.put("/api/instances/app:alice", api.Instance{Desired: api.DesiredStopped, Pin: "n1"})
	s.put("/api/instances/broken:far", api.Instance{Pin: "n2"})
	s.waitState("broken:far", api.StateFailed)
	for host, want := range map[string]string{
		"localhost:8080":       `<a href="//alice.app.localhost:8080/">app:alice</a> stopped`,
		"alice.app.localhost":  "ten spawn app:alice",
		"app.localhost":        "ten ps --all",
		"far.broken.localhost": "ten logs broken:far",
		"nothing.localhost":    "ten service list",
	} {
		if page := s.askWith("GET", host, "", "Accept", "text/html"); !strings.Contains(page, want) {
			t.Errorf("%s lacks %q:\n%s", host, want, page)
		}
		if page := s.askWith("GET", host, "", "X-Forwarded-For", "127.0.0.1", "Tenement-Local", "1"); strings.Contains(page, want) {
			t.Errorf("%s has %q behind a proxy", host, want)
		}
	}
	need(t, "curl")
	if os.Geteuid() != 0 {
		t.Skip("skipped the rest: instances have users of their own only under root")
	}
	if page := s.run("exec", "app:alice", "--", "curl", "-sf", s.addr()); strings.Contains(page, "broken") {
		t.Errorf("an instance sees its neighbours:\n%s", page)
	}
}
