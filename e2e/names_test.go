package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

const namesConfig = `
[settings]
metrics_public = true
[service.shop]
command = %[1]q
network = "private"
[service.db]
command = %[1]q
network = "private"
port = 5432
env = { APP_ALSO = ":7001 127.0.0.1:7002" }
idle_timeout = "200ms"
[service.cache]
command = %[1]q
listen = 6379
[instances]
cache = ["main"]
`

const aliceShop = "alice.shop.localhost"

// TestNames has a shop on one server, and its database on another.
func TestNames(t *testing.T) {
	t.Parallel()
	if !nettest.Isolated(t) {
		return
	}
	one, two := newTenOn(t, 2, fmt.Sprintf(namesConfig, appBinary)), newTenOn(t, 3, "")
	one.flags = append(one.flags, "--node-name", "n1", "--dns-port", "53")
	two.flags = append(two.flags, "--node-name", "n2")
	(&fleet{t: t, nodes: []*ten{one, two}}).start()
	node := map[string]string{}
	for _, m := range one.cluster().Members {
		node[m.Name] = m.ID
	}
	for ref, name := range map[string]string{"shop:alice": "n1", "db:alice": "n2", "db:bob": "n2"} {
		one.put("/api/instances/"+ref, api.Instance{Desired: api.DesiredRunning, Pin: node[name]})
	}
	one.waitState("shop:alice", api.StateRunning)
	one.waitState("db:alice", api.StateAsleep)
	one.want(aliceShop, "/query?address=db:5432", "alice ")
	one.want(aliceShop, "/query?address=cache:6379", "main ")
	pid := two.startedPID("spawn", "db:alice")
	one.checkHTTPCalls()
	waitGone(t, pid) // although the shop keeps its HTTP connection
	one.checkRefusals()
	one.checkDNSPort()
	one.checkPorts()

	address := one.want(aliceShop, "/lookup?name=alice.db.internal", "198.19.")
	first := one.want(aliceShop, "/query?address=db.internal:5432&kept=1", "alice ")
	database := strings.Join(strings.Fields(first)[:2], " ") + " " // its id and pid
	one.whileCalling(func() {
		one.run("upgrade")
		two.run("upgrade")
	})
	one.want(aliceShop, "/query?kept=1", database)
	one.checkDNSPort()

	one.killSuccessor()
	one.start()
	one.want(aliceShop, "/query?address="+address+":5432", "alice ") // without a new lookup
	one.want(aliceShop, "/lookup?name=alice.db", address)
	one.want(aliceShop, "/call?url=http://db/headers", "Tenement-Caller: shop:alice")

	one.run("stop", "shop:alice")
	until(t, patience, func() error {
		if left, _ := os.ReadDir(filepath.Join(one.dataDir, ".ten", "names")); len(left) > 0 {
			return fmt.Errorf("the addresses of %s are left", left[0].Name())
		}
		return nil
	})
	one.client.CloseIdleConnections()
	one.interrupt() // while the other machine still answers
}

func (s *ten) killSuccessor() {
	pid := s.pid()
	if p, err := os.FindProcess(pid); err != nil || p.Kill() != nil {
		s.t.Fatalf("kill %d: %v", pid, err)
	}
	waitGone(s.t, pid)
	s.kill()
	s.client.CloseIdleConnections()
}

func (s *ten) checkHTTPCalls() {
	s.t.Helper()
	for _, name := range []string{"db", "ALICE.db.Internal", "cache"} {
		got := s.want(aliceShop, "/call?as=shop:bob&url=http://"+name+"/headers", "Tenement-Caller: shop:alice\r\n")
		if strings.Contains(got, "bob") || strings.Contains(got, "127.0.0.1") {
			s.t.Errorf("%s gets these fields:\n%s", name, got)
		}
	}
	for _, host := range []string{"localhost", "bob.db.localhost", "bob.db.internal"} {
		s.want(aliceShop, "/call?url=http://db/api/instances&host="+host, "alice ")
	}
	req := "GET /headers HTTP/1.0\r\nHost: alice.db.localhost\r\nTenement-Caller: shop:alice\r\nTenement_Caller: shop:alice\r\n\r\n"
	if got := s.rawAnswer(req); !strings.Contains(got, "X-Request-Id") || strings.Contains(got, "shop:alice") {
		s.t.Errorf("a visitor names a caller:\n%s", got)
	}
	if status, _ := s.get("alice.db.internal", "/"); status != 404 {
		s.t.Errorf("an internal host on the public port: %d", status)
	}
}

// checkPorts sees where each port of a name leads, and that only the proxy's requests have the proxy's address.
func (s *ten) checkPorts() {
	s.t.Helper()
	s.want(aliceShop, "/call?url=http://db/ends", "169.254.1.1 to port 5432")
	for dialled, reached := range map[string]string{"1": "5432", "5432": "5432", "7001": "7001"} {
		s.want(aliceShop, "/query?path=ends&address=db:"+dialled, "192.0.0.8 to port "+reached)
	}
	s.want("alice.db.localhost", "/query?path=ends&address=127.0.0.1:7002", "127.0.0.1 to port 7002")
	if status, body := s.get(aliceShop, "/query?address=db:7002"); status != 502 || !strings.Contains(body, "reset") {
		s.t.Errorf("a listener on the loopback of the called instance: %d %s", status, body)
	}
}

func (s *ten) rawAnswer(request string) string {
	conn, err := net.Dial("tcp", s.addr())
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, request)
	var answer strings.Builder
	_, _ = conn.(*net.TCPConn).WriteTo(&answer)
	return answer.String()
}

func (s *ten) checkRefusals() {
	s.t.Helper()
	for _, name := range []string{"bob.db.internal", "nobody.db.internal", "nothing"} {
		if status, body := s.get(aliceShop, "/lookup?name="+name); status != 502 || !strings.Contains(body, "no such host") {
			s.t.Errorf("look up %s: %d %s", name, status, body)
		}
	}
	until(s.t, patience, func() error {
		if out := s.run("logs", "shop:alice"); !strings.Contains(out, "shop:alice may not call db:bob, if that exists") {
			return fmt.Errorf("the caller's log does not say why:\n%s", out)
		}
		return nil
	})
	_, metrics, _ := s.try("GET", "localhost", "/metrics", "")
	for _, series := range []string{`calls_total{protocol="tcp"} 2`, `calls_total{protocol="http"} 6`, `calls_refused_total{reason="not_allowed"} 2`} {
		if !strings.Contains(metrics, "tenement_"+series+"\n") {
			s.t.Errorf("the metrics lack %s", series)
		}
	}
	if _, ok := s.instances()["db:nobody"]; ok {
		s.t.Error("a call has created an instance")
	}
	s.checkChangeOfRule()
}

// checkChangeOfRule takes a permission away from a program that has an address and an open connection.
func (s *ten) checkChangeOfRule() {
	s.t.Helper()
	mail := api.Service{Command: appBinary, Allow: []api.Callers{"shop:*"}}
	s.put("/api/services/mail", mail)
	s.put("/api/instances/mail:main", api.Instance{Desired: api.DesiredRunning})
	address := s.want(aliceShop, "/lookup?name=mail", "198.19.")
	s.want(aliceShop, "/call?url=http://"+address, "main ")
	mail.Allow = []api.Callers{"shop:bob"}
	s.put("/api/services/mail", mail)
	for path, want := range map[string]string{"/call?url=http://" + address: "404", "/query?address=" + address + ":25": "reset"} {
		if status, body := s.get(aliceShop, path); status != 502 || !strings.Contains(body, want) {
			s.t.Errorf("%s without a permission: %d %s", path, status, body)
		}
	}
}

func (s *ten) checkDNSPort() {
	s.t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		client := dns.Client{Net: network, Timeout: patience}
		m, _, err := client.Exchange(new(dns.Msg).SetQuestion("_redis._tcp.cache.internal.", dns.TypeSRV), s.host+":53")
		if err != nil || len(m.Answer) != 1 || m.Answer[0].(*dns.SRV).Port != 6379 || len(m.Extra) != 2 {
			s.t.Fatalf("over %s: %v, %v", network, m, err)
		}
	}
	// A client with TLS sends the name that it has looked up. The program gets the hello, and answers in HTTP.
	_, err := tls.Dial("tcp", s.host+":6379", &tls.Config{ServerName: "cache.internal"})
	if e, ok := errors.AsType[tls.RecordHeaderError](err); !ok || string(e.RecordHeader[:]) != "HTTP/" {
		s.t.Errorf("the listen port does not lead to the program: %v", err)
	}
}

// whileCalling fails the test if a lookup, a new connection or a request of the shop fails during f.
func (s *ten) whileCalling(f func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	for _, path := range []string{"/lookup?name=db", "/query?address=db:5432", "/call?url=http://db/"} {
		callers.Go(func() {
			for ctx.Err() == nil {
				if status, body, err := s.try("GET", aliceShop, path, ""); status != 200 {
					s.t.Errorf("%s during an upgrade: %d %s %v", path, status, body, err)
					return
				}
			}
		})
	}
	f()
}
