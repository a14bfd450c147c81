package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

// echoed is a connection to a program with APP_ECHO.
type echoed struct {
	*net.TCPConn
	id, from string
	pid      int
}

func (s *ten) dialEcho(port int) (e echoed, err error) {
	host, _, _ := net.SplitHostPort(s.addr())
	conn, err := net.Dial("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return e, err
	}
	e.TCPConn = conn.(*net.TCPConn)
	_ = conn.SetDeadline(time.Now().Add(3 * patience))
	if _, err = fmt.Fscanln(conn, &e.id, &e.pid, &e.from); err != nil {
		conn.Close()
	}
	return e, err
}

func (s *ten) echo(port int) echoed {
	s.t.Helper()
	e, err := s.dialEcho(port)
	if err != nil {
		s.t.Fatalf("connect through %s: %v", s.addr(), err)
	}
	s.t.Cleanup(func() { e.Close() })
	return e
}

// checksummed sends random bytes until stop is closed, and compares the echo.
func (e echoed) checksummed(stop <-chan struct{}) error {
	sent, got := sha256.New(), sha256.New()
	var wg sync.WaitGroup
	wg.Go(func() {
		defer e.CloseWrite() //nolint:errcheck // the sums tell
		for {
			if _, err := io.CopyN(io.MultiWriter(sent, e), rand.Reader, 256<<10); err != nil {
				return
			}
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond): // leaves processor time to the other tests
			}
		}
	})
	n, err := io.Copy(got, e)
	if wg.Wait(); err != nil || !bytes.Equal(sent.Sum(nil), got.Sum(nil)) {
		return fmt.Errorf("the echo of %d bytes differs: %w", n, err)
	}
	return nil
}

// loadTCP keeps a checksummed stream going through each server, and makes new connections.
func (f *fleet) loadTCP(port int) (finish func()) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for _, s := range f.nodes {
		e := s.echo(port)
		wg.Go(func() {
			if err := e.checksummed(stop); err != nil {
				f.t.Errorf("through %s: %v", s.host, err)
			}
		})
		wg.Go(func() {
			for {
				e, err := s.dialEcho(port)
				if err != nil {
					f.t.Errorf("a new connection through %s: %v", s.host, err)
					return
				}
				e.Close()
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	finish = sync.OnceFunc(func() { close(stop); wg.Wait() })
	f.t.Cleanup(finish)
	return finish
}

// TestTCPAcrossUpgrades: connections through the instance's server and through another one survive
// upgrades of both, and one that fails. Then they alone keep the instance awake.
func TestTCPAcrossUpgrades(t *testing.T) {
	t.Parallel()
	port := nettest.ReservePort(t)
	f := startFleet(t, 2, appConfig(fmt.Sprintf("isolation = \"process\"\nlisten = %d\nidle_timeout = 1", port), `APP_ECHO = "1"`))
	first := f.nodes[0]
	first.run("spawn", "app:one")
	f.nodes[1].catchUp()
	idle := []echoed{first.echo(port), f.nodes[1].echo(port)}
	if e := idle[0]; e.id != "one" || !strings.HasPrefix(e.from, "127.0.10.1:") {
		t.Errorf("instance %s sees a client at %s", e.id, e.from)
	}
	finish := f.loadTCP(port)
	diesAfterGo := first.script("echo ready v2 >&3; read -r word <&3; exit 5")
	for _, s := range f.nodes {
		if _, stderr, code := s.exec("upgrade", "--binary", diesAfterGo); code == 0 || !strings.Contains(stderr, "did not take over") {
			t.Fatalf("exit %d: %s", code, stderr)
		}
		for range sized(1, 10) {
			old := s.pid()
			s.run("upgrade")
			waitGone(t, old)
		}
	}
	finish()
	var in api.Instance
	index, _ := first.local(t.Context(), "GET", "/api/instances/app:one", nil)
	if _, err := first.local(t.Context(), "GET", fmt.Sprintf("/api/instances/app:one?index=%d&wait=1500ms", index), &in); err != nil {
		t.Fatal(err)
	}
	over := make(chan struct{})
	close(over)
	for _, e := range idle {
		if err := e.checksummed(over); err != nil {
			t.Errorf("a connection that was idle: %v", err)
		}
	}
	first.waitState("app:one", api.StateAsleep)
	for _, s := range f.nodes {
		if e := s.echo(port); e.pid == idle[0].pid {
			t.Errorf("the instance has not slept: pid %d", e.pid)
		}
	}
}

// TestListen: what users see of a port.
func TestListen(t *testing.T) {
	t.Parallel()
	port, log := nettest.ReservePort(t), filepath.Join(t.TempDir(), "access.log")
	other, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		t.Fatal(err)
	}
	s := startTen(t, fmt.Sprintf("[settings]\nmetrics_public = true\naccess_log = %q\n", log)+appConfig(fmt.Sprintf("isolation = \"process\"\nlisten = %d\nstop_timeout = \"10m\"", port), `APP_ECHO = "1"`))
	if out, _, code := s.exec("health"); code == 0 || !strings.Contains(out, "port closed") || !strings.Contains(out, "is in use by") {
		t.Errorf("ten health: exit %d, %s", code, out)
	}
	other.Close()
	for want, service := range map[string]api.Service{
		"service app listens there already": {Listen: port},
		"ten itself":                        {Listen: s.port},
		"ten listens there for service app": {Port: port},
	} {
		service.Command = appBinary
		if _, err := s.send(t.Context(), "PUT", "/api/services/second", service, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	s.run("spawn", "app:one")
	until(t, patience, func() error {
		if out, _, code := s.exec("health"); code != 0 {
			return fmt.Errorf("ten health: %s", out)
		}
		return nil
	})
	pooled := s.echo(port)
	s.run("restart", "app:one") // waits for no idle connection
	if _, err := io.ReadAll(pooled); err != nil {
		t.Errorf("an idle connection ends with %v", err)
	}
	if e := s.echo(port); e.pid == pooled.pid {
		t.Errorf("the same program after a restart: %d", e.pid)
	}
	s.want("localhost", "/metrics", `tenement_tcp_connections_total{service="app"} 2`)
	until(t, patience, func() error {
		if text, _ := os.ReadFile(log); !bytes.Contains(text, []byte("CONNECT")) {
			return fmt.Errorf("the access log has %q", text)
		}
		return nil
	})
}

// TestTCPToLostServer: a client does not wait for ever for a server that has stopped answering.
func TestTCPToLostServer(t *testing.T) {
	if !long() {
		t.Skip("skipped: takes long; set TEN_E2E_LONG=1")
	}
	t.Parallel()
	port := nettest.ReservePort(t)
	f := startFleet(t, 2, appConfig(fmt.Sprintf("isolation = \"process\"\nlisten = %d", port), `APP_ECHO = "1"`))
	first, second := f.nodes[0], f.nodes[1]
	first.run("spawn", "app:a")
	first.run("spawn", "app:b")
	owner, _ := f.owners(first, "app:a", "app:b")
	for range 10 {
		if e := first.echo(port); owner["app:"+e.id] == second {
			defer second.kill()
			_ = second.cmd.Process.Signal(syscall.SIGSTOP)
			if _, err := io.ReadAll(e); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the connection ends with %v", err)
			}
			return
		}
	}
	t.Fatal("no connection goes to the second server")
}

// TestPsql: the real client finds and wakes each tenant's real database by name, through another server too.
func TestPsql(t *testing.T) {
	if !long() {
		t.Skip("skipped: takes long; set TEN_E2E_LONG=1")
	}
	t.Parallel()
	need(t, "psql")
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(found) == 0 || os.Geteuid() != 0 {
		t.Skip("skipped: needs PostgreSQL in /usr/lib/postgresql, and root to give it a user")
	}
	port := nettest.ReservePort(t)
	f := startFleet(t, 2, fmt.Sprintf(`
[service.db]
command = "/bin/sh"
args = ["-c", '''
cd "$TENEMENT_DATA_DIR"; PATH=%s:$PATH
if [ ! -d pg ]; then
  initdb --no-sync -D pg -U app -A scram-sha-256 --pwfile=/dev/stdin <<END
secret
END
  echo host all all 127.0.10.1/32 scram-sha-256 >>pg/pg_hba.conf
  [ $TENEMENT_INSTANCE = bob ] && openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bob -keyout pg/server.key -out pg/server.crt && echo ssl=on >>pg/postgresql.conf
fi
exec postgres -D pg -p $PORT -k '' -c cluster_name=$TENEMENT_INSTANCE
''']
listen = %d
stop_signal = "SIGINT"
startup_timeout = "2m"
[instances]
db = ["alice", "bob"]
`, found[0], port))
	psqlCommand := func(s *ten, id, mode string, args ...string) *exec.Cmd {
		to := fmt.Sprintf("host=%s.db.localhost hostaddr=%s port=%d user=app password=secret dbname=postgres sslmode=%s", id, s.host, port, mode)
		return exec.Command("psql", append(args, "-XAt", to)...)
	}
	psql := func(s *ten, id, mode, query string) (string, error) {
		out, err := psqlCommand(s, id, mode, "-c", query).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	const query = "select current_setting('cluster_name'), client_addr, ssl from pg_stat_activity join pg_stat_ssl using (pid) where pid = pg_backend_pid()"
	f.owners(f.nodes[1], "db:alice", "db:bob")
	for _, s := range f.nodes {
		for id, want := range map[string]string{"alice": "alice|127.0.10.1|f", "bob": "bob|127.0.10.1|t"} {
			s.run("stop", "db:"+id)
			if out, err := psql(s, id, "require", query); out != want {
				t.Errorf("%s through %s: %s: %v", id, s.host, out, err)
			}
		}
		if out, err := psql(s, "nobody", "prefer", query); err == nil || !strings.Contains(out, "no database of this name") {
			t.Errorf("an unknown name: %s: %v", out, err)
		}
		s.run("start", "db:alice")
		if out, err := psql(s, "alice", "disable", "select 1"); out != "1" {
			t.Errorf("without TLS: %s: %v", out, err)
		}
	}
	for _, s := range f.nodes { // ten ends the TLS of alice, and passes that of bob through
		for _, id := range []string{"alice", "bob"} {
			old := s.pid()
			script := fmt.Sprintf("select 1;\n\\! %s --data-dir %s upgrade >/dev/null\nselect 2;", tenBinary, s.dataDir)
			cmd := psqlCommand(s, id, "require", "-v", "ON_ERROR_STOP=1")
			cmd.Stdin = strings.NewReader(script)
			if out, err := cmd.CombinedOutput(); string(out) != "1\n2\n" || s.pid() == old {
				t.Errorf("a session with %s across an upgrade of %s: %s: %v", id, s.host, out, err)
			}
			waitGone(t, old)
		}
	}
}
