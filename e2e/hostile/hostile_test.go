package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/internal/nettest"
)

// tenBinary is built for the tests, or on the PATH of make test-vm.
var tenBinary string

// envTen names tenBinary for a test that runs again in a network of its own.
const envTen = "HOSTILE_TEN"

func TestMain(m *testing.M) {
	if os.Getenv("HOSTILE") != "" { // this binary is the tenant
		serve()
	}
	os.Exit(func() int {
		if os.Getenv("TEN_VM") != "" { // which has no Go
			tenBinary = "ten"
			return m.Run()
		}
		if tenBinary = os.Getenv(envTen); tenBinary != "" {
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "hostile-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		tenBinary = filepath.Join(dir, "ten")
		build := exec.Command("go", "build", "-o", tenBinary, "../../cmd/ten")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "build ten: %v\n%s", err, out)
			return 1
		}
		if err := os.Setenv(envTen, tenBinary); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}())
}

// could is what a tenant can do at each level though it should not. All else it can't:
// docs/isolation.md has the same table.
var could = map[string][]string{
	"process": {
		"see other processes", "read a neighbour's environment", "signal a neighbour", "trace a neighbour", "read a neighbour's data",
		"list a neighbour's data", "read ten's secrets", "read ten's state", "read the node's password hashes", "change the system",
		"change its own program's directory", "mount", "make a user namespace", "make a device", "open a disk", "have capabilities", "gain privileges",
		"load a bpf program", "use kernel keys", "use userfaultfd", "use io_uring", "read the kernel's log", "use 32-bit system calls",
		"reach a neighbour's port", "start 600 processes",
	},
	"namespace":      {"reach a neighbour's port"},
	"namespace none": nil,
	"sandbox":        append(inSandbox, "reach a neighbour's port"),
	"sandbox none":   inSandbox,

	"namespace private": nil,
	"sandbox private":   inSandbox,
}

// inSandbox is what a tenant can do to gVisor's kernel, which is its own. How many processes
// it has there is limited by its cgroup only.
var inSandbox = []string{"make a user namespace", "read the kernel's log", "start 600 processes"}

// works skips a test where there is no runsc: all else works wherever these tests run.
func works(t *testing.T, level string) {
	if !strings.HasPrefix(level, "sandbox") {
		return
	}
	if _, err := os.Stat("/usr/local/lib/tenement/runsc"); err == nil {
		return
	}
	if _, err := exec.LookPath("runsc"); err != nil {
		t.Skip("there is no runsc here: 'ten sandbox install' gets it")
	}
}

// notEverywhere are attempts that fail on some kernels, whoever tries.
var notEverywhere = []string{"use kernel keys", "use userfaultfd", "use io_uring", "open a disk", "use 32-bit system calls", "load a bpf program", "make a device", "start 600 processes"}

func TestHostileTenant(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: ten gives tenants users of their own")
	}
	tryLevels(t, "process", "namespace", "namespace none", "sandbox", "sandbox none")
}

func tryLevels(t *testing.T, levels ...string) {
	for _, level := range levels {
		t.Run(strings.ReplaceAll(level, " ", "-"), func(t *testing.T) {
			works(t, level)
			got := attempted(t, level)
			allowed := make(map[string]bool)
			for _, name := range could[level] {
				allowed[name] = true
			}
			for _, a := range attempts {
				why, tried := got[a.name]
				switch {
				case !tried:
					t.Errorf("%s: not tried", a.name)
				case why == "" && !allowed[a.name]:
					t.Errorf("%s: it could", a.name)
				case why != "" && allowed[a.name] && !contains(notEverywhere, a.name):
					t.Errorf("%s: it could not, which the table does not know: %s", a.name, why)
				default:
					t.Logf("%-36s %s", a.name, why)
				}
			}
		})
	}
}

func contains(all []string, s string) bool {
	for _, a := range all {
		if a == s {
			return true
		}
	}
	return false
}

// site is where a ten with this binary as its program is.
type site struct {
	program, data string
	port          int
	file          string
}

func newSite(t *testing.T) *site {
	dir, err := os.MkdirTemp("", "hostile-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &site{filepath.Join(dir, "program"), filepath.Join(dir, "data"), nettest.ReservePort(t), filepath.Join(dir, "tenement.toml")}
	b, err := os.ReadFile("/proc/self/exe")
	if err == nil {
		err = os.WriteFile(s.program, b, 0o755) //nolint:gosec // to be executed by other users
	}
	if err = errors.Join(err, os.Chmod(dir, 0o755)); err != nil { //nolint:gosec // who pass through here
		t.Fatal(err)
	}
	return s
}

// serve runs ten with these services.
func (s *site) serve(t *testing.T, services string, args ...any) *exec.Cmd {
	text := fmt.Sprintf("[settings]\ndata_dir = %q\nport = %d\nbind = \"127.0.0.1\"\n", s.data, s.port) + fmt.Sprintf(services, args...)
	if err := os.WriteFile(s.file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return start(t, s.file)
}

const neighbours = `
[service.victim]
command = %[1]q
isolation = %[2]q
network = "host"
env = { HOSTILE = "1" }

[service.hostile]
command = %[1]q
isolation = %[2]q
network = %[3]q
request_timeout = 120

[service.hostile.env]
HOSTILE = "1"
ON_SOCKET = %[4]q
VICTIM = "alice"
VICTIM_FILE = "%[5]s/victim/alice/secret"
VICTIM_PORT = %[6]q
TEN_DIR = %[5]q

[instances]
victim = ["alice"]
`

// attempted has the tenant try everything beside a neighbour, and returns what stood in
// its way.
func attempted(t *testing.T, level string) map[string]string {
	level, network, _ := strings.Cut(level, " ")
	network, onSocket := cmp.Or(network, "host"), ""
	if network == "none" {
		onSocket = "1"
	}
	s := newSite(t)
	serve := func(victimPort string) *exec.Cmd {
		return s.serve(t, neighbours, s.program, level, network, onSocket, s.data, victimPort)
	}
	ten := serve("1")
	ask(t, s.port, "alice.victim", "/up")
	if err := os.WriteFile(filepath.Join(s.data, "victim", "alice", "secret"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	victim := endpoint(t, s.data)
	end(ten, syscall.SIGTERM) // which leaves the neighbour running, on its port
	ten = serve(victim)
	defer end(ten, syscall.SIGINT)
	var got map[string]string
	b := ask(t, s.port, "eve.hostile", "/")
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatalf("the tenant answers %s: %v", b, err)
	}
	return got
}

// start runs ten.
func start(t *testing.T, file string) *exec.Cmd {
	cmd := exec.Command(tenBinary, "serve", "--config", file)
	var log bytes.Buffer
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil { // it says where it serves
		_ = cmd.Wait()
		t.Fatalf("ten serve: %v\n%s", err, log.String())
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()
	return cmd
}

// end ends ten: SIGTERM leaves its programs running, SIGINT does not.
func end(ten *exec.Cmd, sig syscall.Signal) {
	_ = ten.Process.Signal(sig)
	_ = ten.Wait()
}

const patience = 3 * time.Minute

func ask(t *testing.T, port int, host, path string) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d%s", port, path), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host + ".localhost"
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s answers %s: %s (%v)", host, resp.Status, b, err)
	}
	return b
}

// endpoint returns the port on which the neighbour listens.
func endpoint(t *testing.T, data string) string {
	a := address(t, data)
	return a[strings.LastIndexByte(a, ':')+1:]
}

// address returns the address of the only instance.
func address(t *testing.T, data string) string {
	out, err := exec.CommandContext(t.Context(), tenBinary, "ps", "--json", "--data-dir", data).Output()
	if err != nil {
		t.Fatalf("ten ps: %v", err)
	}
	var all []struct {
		Observed struct{ Endpoint struct{ Address string } }
	}
	if err := json.Unmarshal(out, &all); err != nil || len(all) != 1 {
		t.Fatalf("ten ps: %s: %v", out, err)
	}
	return all[0].Observed.Endpoint.Address
}
