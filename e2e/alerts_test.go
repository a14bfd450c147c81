package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

// inbox is a webhook that takes Alertmanager's version 4 JSON.
type inbox struct {
	*httptest.Server
	mu   sync.Mutex
	seen []string // "STATUS KIND" for each alert of each message
}

func newInbox(t *testing.T) *inbox {
	in := &inbox{}
	in.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			Version string
			Alerts  []struct {
				Status string
				Labels map[string]string
			}
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil || body.Version != "4" {
			t.Errorf("version %q: %v", body.Version, err)
		}
		in.mu.Lock()
		defer in.mu.Unlock()
		for _, a := range body.Alerts {
			in.seen = append(in.seen, a.Status+" "+a.Labels["alertname"])
		}
	}))
	t.Cleanup(in.Close)
	return in
}

// await waits for an alert, and returns all that have arrived of its kind.
func (in *inbox) await(t *testing.T, status, kind string) (all []string) {
	t.Helper()
	until(t, patience, func() error {
		in.mu.Lock()
		defer in.mu.Unlock()
		all = slices.DeleteFunc(slices.Clone(in.seen), func(s string) bool { return !strings.HasSuffix(s, " "+kind) })
		if !slices.Contains(all, status+" "+kind) {
			return fmt.Errorf("no %s %s among %q", status, kind, in.seen)
		}
		return nil
	})
	return all
}

func (in *inbox) wantOnce(t *testing.T, kind string) {
	t.Helper()
	if got := in.await(t, "resolved", kind); !slices.Equal(got, []string{"firing " + kind, "resolved " + kind}) {
		t.Errorf("got %q, want one start and one end", got)
	}
}

// startAlertmanager returns the URL of a real Alertmanager that notifies a webhook.
func startAlertmanager(t *testing.T, webhook string) string {
	const program = "prometheus-alertmanager"
	need(t, program)
	dir, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", nettest.ReservePort(t))
	config := fmt.Sprintf(`{route: {receiver: hook, group_by: [alertname], group_wait: 0s, group_interval: 200ms, repeat_interval: 4h},
receivers: [{name: hook, webhook_configs: [{url: %q, send_resolved: true}]}]}`, webhook)
	if err := os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "--config.file="+filepath.Join(dir, "config.yml"), "--storage.path="+dir,
		"--web.listen-address="+addr, "--cluster.listen-address=", "--log.level=warn")
	cmd.Env, cmd.Stderr = []string{}, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	until(t, patience, func() error {
		resp, err := http.Get("http://" + addr + "/-/ready")
		if err == nil {
			err = resp.Body.Close()
		}
		return err
	})
	return "http://" + addr
}

// awaitVoters returns the servers once all vote, the leader first. That takes ten seconds.
func awaitVoters(t *testing.T, f *fleet) (nodes []*ten) {
	until(t, patience, func() error {
		nodes = nil
		for _, m := range f.nodes[0].cluster().Members {
			if s := f.nodes[m.Name[1]-'1']; m.Role == api.MemberLeader {
				nodes = slices.Insert(nodes, 0, s)
			} else if m.Role.Votes() {
				nodes = append(nodes, s)
			}
		}
		if len(nodes) < len(f.nodes) {
			return fmt.Errorf("%d servers vote", len(nodes))
		}
		return nil
	})
	return nodes
}

// TestOneNotification: three servers tell an Alertmanager and a webhook of a failed instance. Each
// notifies once of its start and once of its end, although the leader is killed in between.
func TestOneNotification(t *testing.T) {
	t.Parallel()
	behind, direct := newInbox(t), newInbox(t)
	manager := startAlertmanager(t, behind.URL)
	f := startFleet(t, 3, appConfig("isolation = 'process'\nrestart = 'never'", "APP_FAIL = '3'"))
	if long() {
		f.nodes = awaitVoters(t, f)
	}
	leader, other := f.nodes[0], f.nodes[1]
	other.run("alerts", "set", "manager", "--type", "alertmanager", "--url", manager, "--allow-private", "--after", "0")
	other.run("alerts", "set", "hook", "--type", "webhook", "--url", direct.URL, "--allow-private", "--after", "0", "--kind", "instance_failed")
	other.catchUp()
	other.put("/api/instances/app:a", api.Instance{Desired: api.DesiredRunning, Pin: other.cluster().Node})
	behind.await(t, "firing", "instance_failed")
	until(t, patience, func() error {
		if out := other.run("alerts"); strings.Contains(out, "none yet") || !strings.Contains(out, "app:a") {
			return fmt.Errorf("ten alerts:\n%s", out)
		}
		return nil
	})

	if long() {
		leader.die()
		behind.await(t, "firing", "server_down") // the next leader has posted app:a with it
	} else {
		t.Log("the leader is not killed: its successor needs ten seconds for a vote; set TEN_E2E_LONG=1")
	}
	other.run("rm", "app:a")
	behind.wantOnce(t, "instance_failed")
	direct.wantOnce(t, "instance_failed")
}

// TestQuorumLostIsTold: the last of three servers tells it, and tells its end after a restart.
func TestQuorumLostIsTold(t *testing.T) {
	if !long() {
		t.Skip("skipped: it takes half a minute; set TEN_E2E_LONG=1")
	}
	t.Parallel()
	in := newInbox(t)
	nodes := awaitVoters(t, startFleet(t, 3, ""))
	last := nodes[2]
	last.run("alerts", "set", "hook", "--type", "webhook", "--url", in.URL, "--allow-private", "--after", "0")
	nodes[0].die()
	nodes[1].die()
	in.await(t, "firing", "quorum_lost")
	if out := last.run("alerts"); !strings.Contains(out, "quorum_lost") {
		t.Errorf("ten alerts without a leader:\n%s", out)
	}
	last.terminate()
	(&fleet{t: t}).each(nodes, (*ten).start)
	in.wantOnce(t, "quorum_lost")
}

// TestReceiversByFileAndCommand also looks for the secret URL in all that the commands print and the server stores.
func TestReceiversByFileAndCommand(t *testing.T) {
	t.Parallel()
	in := newInbox(t)
	url := in.URL + "/SECRET"
	s := startTen(t, fmt.Sprintf("[alert.file]\ntype = 'webhook'\nurl = %q\nallow_private = true\n", url))
	want := func(code int, text string, args ...string) {
		t.Helper()
		stdout, stderr, got := s.exec(args...)
		if out := stdout + stderr; got != code || !strings.Contains(out, text) || strings.Contains(out, "SECRET") {
			t.Errorf("ten %s: exit %d, want %d with %q and no secret:\n%s", strings.Join(args, " "), got, code, text, out)
		}
	}
	want(2, "--type", "alerts", "set", "own", "--url", url)
	want(0, "is set", "alerts", "set", "own", "--type", "webhook", "--url", url)
	want(1, "allow_private", "alerts", "test", "own")
	want(0, "is set", "alerts", "set", "own", "--allow-private")
	want(0, "no service pyy", "alerts", "set", "own", "--service", "pyy")
	want(0, "no service pyy", "alerts")
	want(2, "--service", "alerts", "set", "own", "--kind", "disk_full")
	want(0, "never gets disk_full", "alerts", "set", "own", "--kind", "disk_full,error_rate")
	want(0, "own has taken", "alerts", "test")
	want(0, "ago (test)", "alerts")
	want(0, "FILE OF", "alerts")
	if got := in.await(t, "firing", "test"); len(got) != 2 {
		t.Errorf("got %q, want a test for each receiver", got)
	}
	want(0, `"source": "file"`, "alerts", "--json")
	want(7, "[alert.file]", "alerts", "rm", "file")
	if err := os.WriteFile(s.config, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.run("reload")
	want(3, "no receiver file", "alerts", "test", "file")
	want(0, "is set", "alerts", "set", "file", "--type", "webhook", "--url", url)
	for _, step := range [][2]string{{fmt.Sprintf("[alert.file]\ntype = 'webhook'\nurl = '%s2'\n", url), "[alert.file] has replaced"}, {}} {
		if err := os.WriteFile(s.config, []byte(step[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		want(0, step[1], "reload")
	}
	want(0, "is removed", "alerts", "rm", "own")
	out := s.run("history", "--all")
	for text, n := range map[string]int{"ten has started": 1, "read its configuration again": 3, "receiver file has another URL": 1, "receiver own; by user ": 1, "alert-": 0} {
		if strings.Count(out, text) != n {
			t.Errorf("want %q %d times in\n%s", text, n, out)
		}
	}
	want(0, "nobody is told", "alerts")
	_ = filepath.WalkDir(s.dataDir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && d.Name() != "reserve" {
			if content, _ := os.ReadFile(path); strings.Contains(string(content), "/SECRET") {
				t.Errorf("%s has the URL", path)
			}
		}
		return nil
	})
}
