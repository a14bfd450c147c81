package main

import (
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/internal/nettest"
)

func TestHostileTenantInPrivate(t *testing.T) {
	if !nettest.Isolated(t) {
		return
	}
	tryLevels(t, "namespace private")
	if os.Getenv("TEN_E2E_LONG") != "" { // TestHostileNetwork has what the network changes for a sandbox
		tryLevels(t, "sandbox private")
	}
}

const callers = `
[service.hostile]
command = %[1]q
isolation = %[2]q
network = %[3]q
env = { HOSTILE = "1" }

[service.private]
command = %[1]q
isolation = %[2]q
network = "private"
port = 80
env = { HOSTILE = "1", LISTEN_HOST = "0.0.0.0" }

[service.closed]
command = %[1]q
isolation = %[2]q
allow = ["none"]
env = { HOSTILE = "1" }
`

// TestHostileNetwork has the second table of docs/isolation.md. All that the tenant calls is a mock in the
// test's own network namespaces.
func TestHostileNetwork(t *testing.T) {
	if !nettest.Isolated(t) {
		return
	}
	world := nettest.NewMachine(t, 2)
	world.AddAddress(t, "203.0.113.1")
	world.AddAddress(t, "169.254.169.254")
	var web, own net.Listener
	var err1, err2 error
	own, err1 = net.Listen("tcp", ":5432")
	err2 = world.Do(func() (err error) { web, err = net.Listen("tcp", ":80"); return err })
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(web.Close(), own.Close()) })
	for level, open := range map[string][]string{
		"namespace host":    {"the internet", "the server's loopback", "the server's address", "the metadata"},
		"namespace private": {"the internet"},
		"sandbox private":   {"the internet"},
	} {
		t.Run(strings.ReplaceAll(level, " ", "-"), func(t *testing.T) {
			t.Parallel()
			works(t, level)
			level, network, _ := strings.Cut(level, " ")
			s := newSite(t)
			defer end(s.serve(t, callers, s.program, level, network), syscall.SIGINT)
			ask(t, s.port, "alice.private", "/up")
			neighbour, _, _ := strings.Cut(address(t, s.data), "@")
			if why := ask(t, s.port, "alice.private", "/reach?address="+neighbour); len(why) > 0 {
				t.Fatalf("the neighbour does not listen on %s: %s", neighbour, why)
			}
			for what, address := range map[string]string{
				"the internet": "203.0.113.1:80", "the metadata": "169.254.169.254:80", "a private neighbour": neighbour,
				"the server's loopback": "127.0.0.1:5432", "the server's address": nettest.Router + ":5432",
			} {
				if why := ask(t, s.port, "eve.hostile", "/reach?address="+address); slices.Contains(open, what) != (len(why) == 0) {
					t.Errorf("reach %s: %q, which the table does not know", what, why)
				}
			}
			if network == "private" {
				s.tryNames(t)
			}
		})
	}
}

// tryNames has the table's rows about calls.
func (s *site) tryNames(t *testing.T) {
	ask(t, s.port, "eve.private", "/up")
	ask(t, s.port, "eve.closed", "/up")
	for name, open := range map[string]bool{"eve.private": true, "alice.private": false, "nobody.private": false, "eve.closed": false} {
		why := string(ask(t, s.port, "eve.hostile", "/reach?address="+name+".internal:80"))
		if open && why != "" || !open && !strings.HasSuffix(why, "no such host") {
			t.Errorf("call %s: %q, which the table does not know", name, why)
		}
	}
}
