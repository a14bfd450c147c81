package chaos

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

var (
	deploySteps   = []string{"push", "build", "fetch", "one", "migrate", "tenth", "rest", "sleepers", "back"}
	deployVictims = []string{"leader", "target", "client"}
	busyTenants   = []string{"t0", "t1", "t2", "t3", "t4", "t5"}
	idleTenants   = []string{"s0", "s1", "s2"}
)

const (
	ledgerFile = `[service.ledger]
command = "./ledger"
build = "sleep 0.3 && cp VERSION BUILT"
migrate = "./ledger migrate"
health = "/"
max_restarts = 1000
rollout = { trial = "500ms" }
`
	ledgerReplicas = 2
	exitWentBack   = 8
)

// TestDeploys kills the leader, a target server and the client at each step of a deploy, while tenants
// write. Afterwards all instances run one version. Each has all acknowledged writes, and has migrated once.
func TestDeploys(t *testing.T) {
	if *deploys == 0 {
		t.Skip("skipped: -chaos.deploys=0")
	}
	d := startLedgers(t)
	cases := d.rand.Perm(len(deploySteps) * len(deployVictims))
	for n := range *deploys {
		c := cases[n%len(cases)]
		step, victim := deploySteps[c/len(deployVictims)], deployVictims[c%len(deployVictims)]
		for try := 1; !d.round(step, victim); try++ {
			if try == 5 {
				t.Fatalf("the step %s was not seen in %d deploys", step, try)
			}
		}
	}
}

// ledgers is a cluster that runs the program ledger, and the directory that it is deployed from.
type ledgers struct {
	*fleet
	source   string
	versions int
	promoted string

	mu    sync.Mutex
	acked map[string][]string // by tenant
}

func startLedgers(t *testing.T) *ledgers {
	d := &ledgers{fleet: startFleet(t, plain, 0), source: t.TempDir(), promoted: "v0", acked: map[string][]string{}}
	d.sh("go build -o " + d.source + " ./ledger")
	d.save("tenement.toml", []byte(ledgerFile))
	d.save("VERSION", []byte(d.promoted))
	if out, err := d.deploy(d.pick()).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	m := d.pick()
	m.must("PUT", "/api/fleets/ledger:web", api.Fleet{Replicas: ledgerReplicas}, nil)
	for _, id := range slices.Concat(busyTenants, idleTenants) {
		m.must("PUT", "/api/instances/ledger:"+id, api.Instance{}, nil)
		d.until(id+" takes a write", patience, func() error { return d.write(m, id) })
	}
	d.awaitWell()
	return d
}

func (d *ledgers) save(name string, content []byte) {
	if err := os.WriteFile(filepath.Join(d.source, name), content, 0o600); err != nil {
		d.t.Fatal(err)
	}
}

// deploy returns the client. It knows all servers, and begins with the given one.
func (d *ledgers) deploy(first *machine) *exec.Cmd {
	var endpoints []string
	for _, m := range append([]*machine{first}, d.others(first)...) {
		endpoints = append(endpoints, "http://"+m.ip+":8080")
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), 3*patience)
	d.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, tenBinary, "deploy", "ledger", "--from", d.source)
	cmd.Env = append(cleanEnv(), "TEN_ENDPOINTS="+strings.Join(endpoints, ","), "TEN_TOKEN="+d.token, "XDG_CACHE_HOME="+d.dir)
	return cmd
}

// change makes a new version, with enough new bytes for its push to take a moment.
func (d *ledgers) change(broken bool) string {
	d.versions++
	version := fmt.Sprint("v", d.versions)
	if broken {
		version += "-broken"
	}
	noise := make([]byte, 16<<20)
	_, _ = rand.Read(noise) // it never fails
	d.save("noise", noise)
	d.save("VERSION", []byte(version))
	return version
}

// round deploys a new version and kills the victim at the step. It reports whether the step was seen.
func (d *ledgers) round(step, victim string) (seen bool) {
	version, leader := d.change(step == "back"), d.leader()
	for _, id := range idleTenants {
		if _, err := leader.ten("stop", "ledger:"+id); err != nil {
			d.t.Fatal(err)
		}
	}
	server := leader
	if victim == "target" {
		server = d.others(leader)[d.rand.IntN(2)]
	}
	stopWriting := d.keepWriting()
	defer stopWriting()

	var out bytes.Buffer
	client := d.deploy(server)
	client.Stdout, client.Stderr = &out, &out
	if err := client.Start(); err != nil {
		d.t.Fatal(err)
	}
	running, ended := context.WithCancel(d.t.Context())
	go func() { _ = client.Wait(); ended() }() // its state tells
	if seen = d.reached(running, step, version, server); seen && victim == "client" {
		_ = client.Process.Kill() // it may have ended
	} else if seen {
		[]func(){server.kill, server.die}[d.rand.IntN(2)]()
		time.Sleep(d.between(0, 8*time.Second))
		server.start()
	}
	<-running.Done()
	code := client.ProcessState.ExitCode()
	d.t.Logf("%s: kill the %s (%s) at %s: seen %t, exit code %d", version, victim, server.name, step, seen, code)

	want := exitWentBack
	if step != "back" {
		want, d.promoted = 0, version
	}
	if code != want && (victim != "client" || code != -1) {
		d.t.Fatalf("want exit code %d:\n%s", want, &out)
	}
	if victim == "client" && step == "push" {
		if out, err := d.deploy(server).CombinedOutput(); err != nil {
			d.t.Fatalf("deploy again: %v: %s", err, out)
		}
	}
	d.until("one revision", 2*patience, d.settled)
	stopWriting()
	d.checkLedgers()
	return seen
}

// reached waits until a server shows the step, or ctx ends.
func (d *ledgers) reached(ctx context.Context, step, version string, m *machine) bool {
	var index uint64
	for before := m.received(); ctx.Err() == nil; time.Sleep(time.Millisecond) {
		switch step {
		case "push":
			if m.received() > before+4<<20 {
				return true
			}
		case "migrate":
			files, _ := filepath.Glob(filepath.Join(m.dataDir, "ledger", "*", "ledger")) // the pattern is good
			for _, file := range files {
				if ledger, _ := os.ReadFile(file); bytes.HasSuffix(ledger, []byte("begin "+version+"\n")) {
					return true
				}
			}
		default:
			var s api.Service
			index, _ = m.call(ctx, "GET", fmt.Sprint("/api/services/ledger?index=", index), nil, &s)
			if s.Rollout != nil && string(s.Rollout.Phase) == step {
				return true
			}
		}
	}
	return false
}

// received returns the bytes that the machine's link has brought it.
func (m *machine) received() int {
	table, _ := os.ReadFile("/proc/net/dev")
	_, counters, ok := strings.Cut(string(table), "v"+m.name+":")
	if !ok {
		m.t.Fatalf("no link of %s in\n%s", m.name, table)
	}
	n, _ := strconv.Atoi(strings.Fields(counters)[8]) // sent by the bridge's end
	return n
}

func (d *ledgers) keepWriting() (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var writers sync.WaitGroup
	for _, id := range busyTenants {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				_ = d.write(d.nodes[n%len(d.nodes)], id) // only acknowledged writes count
				time.Sleep(25 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

func (d *ledgers) write(m *machine, id string) error {
	line := rand.Text()[:12]
	_, err := m.visit("POST", id, line)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.acked[id] = append(d.acked[id], line)
	}
	return err
}

func (m *machine) visit(method, id, path string) (string, error) {
	req, err := http.NewRequestWithContext(m.t.Context(), method, "http://"+id+".ledger.localhost/"+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := m.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = &statusError{resp.StatusCode, string(body)}
	}
	return string(body), err
}

// settled says why the service is not at one revision.
func (d *ledgers) settled() error {
	m := d.nodes[0]
	var s api.Service
	if _, err := m.call(d.t.Context(), "GET", "/api/services/ledger?consistent", nil, &s); err != nil {
		return err
	}
	if s.Rollout != nil {
		return errors.New(s.Rollout.String())
	}
	all, err := m.instances()
	if want := len(busyTenants) + len(idleTenants) + ledgerReplicas; err != nil || len(all) != want {
		return errors.Join(err, fmt.Errorf("%d instances, want %d", len(all), want))
	}
	for _, in := range all {
		answer, err := m.visit("GET", in.ID, "")
		if version, _, _ := strings.Cut(answer, "\n"); err != nil || version != d.promoted {
			return errors.Join(err, fmt.Errorf("%s runs %.40q, want %s", in.ID, version, d.promoted))
		}
	}
	return d.well()
}

func (d *ledgers) checkLedgers() {
	for id, acked := range d.acked {
		var answer string
		d.until(id+" answers", patience, func() (err error) { answer, err = d.pick().visit("GET", id, ""); return err })
		count := map[string]int{}
		for line := range strings.SplitSeq(answer, "\n") {
			if count[line]++; count[line] > 1 || strings.HasSuffix(line, "broken") {
				d.t.Fatalf("%s has %q %d times", id, line, count[line])
			}
		}
		if d.promoted != "v0" {
			acked = append(slices.Clip(acked), "begin "+d.promoted, "end "+d.promoted)
		}
		for _, line := range acked {
			if count[line] == 0 {
				d.t.Fatalf("%s has LOST %q", id, line)
			}
		}
	}
}
