package server

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/config"
)

// TestUpgradeBetweenNodes: what is under way from one node to an instance on another goes on
// when either of them is replaced.
func TestUpgradeBetweenNodes(t *testing.T) {
	for _, replaced := range []string{"entry", "owner"} {
		t.Run(replaced, func(t *testing.T) {
			program := &lateProgram{begun: make(chan struct{}), finish: make(chan struct{})}
			entry, owner := startPair(t, program, func(d driver.Driver) driver.Driver { return d })
			ws := entry.upgraded()
			ws.echoes(t, "before")
			answer := make(chan string, 1)
			go func() { answer <- entry.post("/late", "whole") }()
			<-program.begun

			s := map[string]*testServer{"entry": entry, "owner": owner}[replaced]
			end := s.replace()
			ws.echoes(t, "after")
			close(program.finish)
			if got := <-answer; got != "200 whole" {
				t.Errorf("the request under way got %q", got)
			}
			_ = ws.conn.Close()
			<-s.done // and nothing else holds it up
			if s.err != nil {
				t.Errorf("the old server: %v", s.err)
			}
			end()
		})
	}
}

// TestWakeThroughReplacedNode: a request from another node that comes when the instance can't
// be woken any more is answered by the successor.
func TestWakeThroughReplacedNode(t *testing.T) {
	slow := &slowStart{begun: make(chan struct{}), closing: make(chan struct{}), resume: make(chan struct{})}
	entry, owner := startPair(t, nil, func(d driver.Driver) driver.Driver { return slowDriver{d, slow} })
	if _, body := entry.get("one.app.localhost", "/"); body != "app:one\n" {
		t.Fatalf("got %q", body)
	}
	if _, err := owner.client.Stop(t.Context(), api.Ref{Service: "app", ID: "one"}, false); err != nil {
		t.Fatal(err)
	}
	if _, err := entry.client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "slow"}, nil); err != nil {
		t.Fatal(err)
	}
	<-slow.begun
	answer := make(chan string, 1)
	go func() {
		<-slow.closing // the agent; the peer port is still open
		before := entry.retries()
		go func() {
			status, body := entry.get("one.app.localhost", "/")
			answer <- fmt.Sprint(status, " ", body)
		}()
		for entry.retries() == before && len(answer) == 0 {
			runtime.Gosched()
		}
		close(slow.resume)
	}()
	end := owner.replace()
	if got := <-answer; got != "200 app:one\n" {
		t.Errorf("got %q", got)
	}
	<-owner.done
	end()
}

// slowDriver takes its time to start the instance "slow": so does an agent that closes
// meanwhile.
type slowDriver struct {
	driver.Driver
	*slowStart
}

type slowStart struct{ begun, closing, resume chan struct{} }

// Start implements driver.Driver.
func (d slowDriver) Start(ctx context.Context, spec driver.Spec) (driver.Process, error) {
	if spec.Ref.ID != "slow" {
		return d.Driver.Start(ctx, spec)
	}
	close(d.begun)
	<-ctx.Done()
	close(d.closing)
	<-d.resume
	return nil, ctx.Err()
}

// retries returns how often the node's proxy has sent a request again.
func (s *testServer) retries() string {
	tr := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", filepath.Join(s.dir, "ten.sock"))
	}}
	resp, err := (&http.Client{Transport: tr}).Get("http://ten/metrics")
	if err != nil {
		s.t.Error(err)
		return ""
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end
	b, _ := io.ReadAll(resp.Body)
	_, count, _ := strings.Cut(string(b), "\ntenement_proxy_retries_total ")
	count, _, _ = strings.Cut(count, "\n")
	return count
}

// replace upgrades the server. The function that it returns ends the successor.
func (s *testServer) replace() (end func()) {
	s.t.Helper()
	s.t.Setenv(envDir, s.dir)
	s.t.Setenv(envMode, takesOver)
	call := notified(s.t)
	result, err := s.client.Upgrade(s.t.Context(), api.UpgradeRequest{})
	if err != nil {
		s.t.Fatalf("upgrade: %v\n%s", err, s.log)
	}
	successor := call()
	return func() {
		_ = successor.Close()
		if p, err := os.FindProcess(result.PID); err == nil {
			_, _ = p.Wait()
		}
	}
}

// startPair starts two nodes; the instance app:one is on the second.
func startPair(t *testing.T, program http.Handler, wrap func(driver.Driver) driver.Driver) (entry, owner *testServer) {
	t.Helper()
	inDir := func(text string) string {
		dir := tempDir(t)
		if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	entry = startServer(t, inDir("[cluster]\nnode_name = \"entry\"\n"+
		"[service.app]\ncommand = \"true\"\nplacement.constraints = [\"zone = b\"]\n[instances]\napp = [\"one\"]\n"))
	self, err := entry.client.Node(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m := fake.NewMachine(func(driver.Spec) fake.Behaviour { return fake.Behaviour{Listen: "tcp", Handler: program} })
	t.Cleanup(m.Close)
	// Its ports are not replaced when they are taken, as by the same test of somebody else.
	address := fmt.Sprintf("127.%d.%d.2", 1+rand.IntN(250), rand.IntN(250)) //nolint:gosec // no secret
	dir := inDir(fmt.Sprintf("[cluster]\nnode_name = \"owner\"\nadvertise = %q\nzone = \"b\"\njoin = [%q]\nsecret_file = %q\n", address,
		self.PeerAddress, config.SecretPath(entry.dir)))
	owner = startServer(t, dir, func(o *Options) {
		for name := range o.Drivers {
			o.Drivers[name] = wrap(m.Driver(name))
		}
	})
	return entry, owner
}

// lateProgram answers a POST with its body when it is told to, and talks back to a WebSocket.
type lateProgram struct{ begun, finish chan struct{} }

// ServeHTTP implements http.Handler.
func (p *lateProgram) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		body, _ := io.ReadAll(r.Body)
		close(p.begun)
		<-p.finish
		_, _ = w.Write(body)
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close() //nolint:errcheck // the client has left
	fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	_, _ = io.Copy(conn, buffered)
}

// post returns status and body of the answer to a POST.
func (s *testServer) post(path, body string) string {
	req, err := http.NewRequest(http.MethodPost, "http://"+s.addr+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Host = "one.app.localhost"
	tr := &http.Transport{DisableKeepAlives: true}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(resp.StatusCode, " ", string(b))
}

// upgraded opens what looks like a WebSocket to the program.
func (s *testServer) upgraded() *kept {
	s.t.Helper()
	k := s.keep()
	fmt.Fprint(k.conn, "GET / HTTP/1.1\r\nHost: one.app.localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	resp, err := http.ReadResponse(k.in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		s.t.Fatalf("open a WebSocket: %+v, %v", resp, err)
	}
	return k
}

func (k *kept) echoes(t *testing.T, word string) {
	t.Helper()
	fmt.Fprintln(k.conn, word)
	if got, err := k.in.ReadString('\n'); err != nil || got != word+"\n" {
		t.Errorf("the WebSocket %s the upgrade: %q, %v", word, got, err)
	}
}
