package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// typeAsBefore runs a command as scripts for the original do: with TENEMENT_SERVER and the saved token.
func (s *ten) typeAsBefore(line string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), tenBinary, append([]string{"--data-dir", s.dataDir}, strings.Fields(line)...)...)
	cmd.Dir, cmd.Env = filepath.Dir(s.config), append(cleanEnv(), "TENEMENT_SERVER=http://"+s.addr())
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("ten %s: %v\n%s", line, err, out)
	}
	return string(out)
}

// TestOriginalScenarios does what the test scripts of the original, single-server tenement do.
func TestOriginalScenarios(t *testing.T) {
	t.Parallel()
	s := newTen(t, "[settings]\nhealth_check_interval = 1\nbackoff_base_ms = 0\nmetrics_public = true\n"+
		appConfig("isolation = \"process\"\nhealth = \"/\"", `STORE = "{data_dir}/app/{id}"`))
	says := func(line, text string, want bool) {
		t.Helper()
		until(t, patience, func() error {
			if out := s.typeAsBefore(line); strings.Contains(out, text) != want {
				return fmt.Errorf("ten %s has %q: want %v\n%s", line, text, want, out)
			}
			return nil
		})
	}
	servedAfter := func(line string, ids ...string) {
		t.Helper()
		s.typeAsBefore(line)
		seen := map[string]bool{}
		for range 40 {
			seen[strings.Fields(s.want("app.localhost", "/", " "))[0]] = true
		}
		if len(seen) != len(ids) || !seen[ids[0]] || !seen[ids[len(ids)-1]] {
			t.Errorf("after ten %s: %v answer, want %v", line, seen, ids)
		}
	}
	s.typeAsBefore("token-gen")
	s.start()
	says("config", "app", true)

	s.want("new.app.localhost", "/env", "\nSTORE="+filepath.Join(s.dataDir, "app", "new")+"\n")
	says("ps", "app:new", true)
	until(t, patience, func() error {
		got := s.want("localhost", "/metrics", "")
		if !strings.Contains(got, "\ntenement_instances_up 1\n") || !strings.Contains(got, `tenement_requests_total{instance="new",process="app"} 1`) {
			return fmt.Errorf("the original's metrics are missing in\n%s", got)
		}
		return nil
	})
	servedAfter("spawn app:blue", "new", "blue")
	servedAfter("weight app:new 0", "blue")
	s.typeAsBefore("stop app:new")
	says("ps", "app:new", false)
	servedAfter("deploy app:green --weight 0 --timeout 30", "blue")
	servedAfter("route app --from blue --to green", "green")
	says("health app:green", "healthy", true)

	pid := s.waitState("app:green", api.StateRunning).Observed.PID
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	waitGone(t, pid)
	s.want("green.app.localhost", "/say?line=recovered", "")
	says("logs app:green --search recovered --limit 50", "recovered", true)
	servedAfter("restart app:green", "green")
}

// TestOriginalClient sends the requests of the original's command line, about instances on another node.
func TestOriginalClient(t *testing.T) {
	t.Parallel()
	s := startFleet(t, 2, fleetConfig()).nodes[0]
	var token api.CreatedToken
	if err := json.Unmarshal([]byte(s.run("token-gen", "--json")), &token); err != nil {
		t.Fatal(err)
	}
	s.put("/api/instances/app:a", api.Instance{Pin: "n2"})
	s.want("a.app.localhost", "/note?text=123456789", "")
	s.want("a.app.localhost", "/say?line=hello", "")
	ask := func(agent, request string) string {
		f := strings.SplitN(request+" ", " ", 3)
		return s.askWith(f[0], "localhost"+f[1], strings.TrimSpace(f[2]),
			"User-Agent", agent, "Accept", "*/*", "Content-Type", "application/json", "Authorization", "Bearer "+token.Secret)
	}
	const figures = ` "socket":"127.0.0.1:\d+" "uptime_secs":[1-9] "idle_secs":[1-9] "restarts":0,"health":"healthy" "storage_used_bytes":10, "weight":100`
	for _, tc := range []struct{ agent, request, patterns string }{
		{"", "GET /api/instances", `"id":"app:a"` + figures},
		{"curl/8", "GET /api/original/api/instances", `"id":"app:a"` + figures},
		{"curl/8", "GET /api/instances", `"id":"a"` + figures},
		{"curl/8", "PUT /api/instances/app:a " + strings.Trim(ask("curl/8", "GET /api/instances"), "[]\n"), `"id":"a"`},
		{"", "GET /api/telemetry", `"instances":\[ "id":"app:a","instance":"a" "process":"app","requests_total":2,"request_duration_avg_ms":\d "healthy_instances":1`},
		{"curl/8", "GET /api/telemetry", `"instances":1, "total_instances":1 "total_requests":2`},
		{"curl/8", "GET /api/tls/status", `"enabled":false "http_port":[1-9] "https_port":0 "staging":false`},
		{"", "GET /api/instances/app:a/health", `"instance":"app:a" "health":"healthy"`},
		{"", "GET /api/instances/app:a/storage", `"used_bytes":10, "quota_bytes":null "usage_percent":null "path":"/`},
		{"", "GET /api/logs?limit=5&process=app", `"process":"app" "instance_id":"a" "timestamp":\d{13} "message":"hello"`},
		{"", `POST /api/instances/spawn {"process":"app","id":"a"}`, `"instance":"app:a" "socket":"127 "port":\d`},
		{"", "POST /api/instances/app:a/restart", `"instance":"app:a" "socket":"`},
		{"", `PUT /api/instances/app:a/weight {"weight":7}`, `"instance":"app:a" "weight":7`},
		{"", `POST /api/deploy {"process":"app","version":"b","weight":5,"timeout":30}`, `"instance":"app:b" "weight":5 "status":"healthy"`},
		{"", `POST /api/route {"process":"app","from":"a","to":"b"}`, `"from_instance":"app:a" "to_instance":"app:b" "from_weight":0 "to_weight":100`},
		{"", "DELETE /api/instances/app:a", `"desired":"asleep"`},
		{"", "DELETE /api/instances/app:b", `"desired":"asleep"`},
		{"", "DELETE /api/instances/app:c", `"error":"no.instance`},
		{"", "GET /api/instances", `^\[\]`},
	} {
		until(t, patience, func() error {
			answer := ask(tc.agent, tc.request)
			for pattern := range strings.FieldsSeq(tc.patterns) {
				if !regexp.MustCompile(pattern).MatchString(answer) {
					return fmt.Errorf("%s: want %s in %s", tc.request, pattern, answer)
				}
			}
			return nil
		})
	}
}
