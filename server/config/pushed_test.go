package config

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestLoadPushed(t *testing.T) {
	dir := write(t, map[string]string{"bin/app*": "", "web/run*": ""})
	for keys, want := range map[string]string{ // command|workdir|PATH, or a part of the error
		`command = "bin/app"`:                                                              "bin/app||",
		"command = './built-later'\nworkdir = '.'":                                         "./built-later||",
		"command = 'bin/app'\nworkdir = 'web/'":                                            "bin/app|web|",
		"command = './run'\nworkdir = 'DIR/web'":                                           "./run|web|",
		`command = "DIR/bin/app"`:                                                          "./bin/app||",
		`command = "/usr/local/bin/node a.js"`:                                             "node||",
		`command = "/opt/node22/bin/node a.js"`:                                            "/opt/node22/bin/node||",
		`command = "/home/deploy/server"`:                                                  "/home/deploy/server||",
		"command = 'x'\nsecret_env = ['SET_ELSEWHERE']":                                    "x||",
		"command = 'x'\nworkdir = '../other'":                                              ":3: service.a.workdir: got",
		"command = 'x'\nbundle = 'none'":                                                   "this directory is the bundle",
		"command = 'x'\nrollout.trial = '48h'":                                             ":3: service.a.rollout.trial: got",
		"command = 'x'\njobs.j.schedule = '@daily'":                                        ":3: service.a.jobs.j.command: got",
		"command = 'x'\njobs.j.comand = 'x'":                                               `did you mean "command"`,
		"command = 'x'\njobs.command = 'x'":                                                "write [service.a.jobs.NAME]",
		"command = 'x'\ninstance.Bob.cpu_limit = 1":                                        ":3: service.a.instance.Bob: got",
		"command = 'x'\ninstance.bob.env.PIN = 1234":                                       "env.PIN: got a number",
		"command = 'x'\njobs.j = { command = 'x', schedule = '61 * * * *' }":               ":3: service.a.jobs.j.schedule: got",
		"command = 'x'\nmax_instances = 1\ninstance = { b = {}, c = {} }":                  "instance.c: got one instance too many",
		"command = '/home/me/.nvm/bin/npm start'\nenv.PATH = '/home/me/.nvm/bin:/usr/bin'": "npm||/usr/bin",
	} {
		if err := os.WriteFile(filepath.Join(dir, fileName), []byte("[service.a]\n"+strings.ReplaceAll(keys, "DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := LoadPushed(dir)
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %s", keys, err, want)
			}
		} else if s := c.Services[0]; s.Command+"|"+s.Workdir+"|"+s.Env["PATH"] != want {
			t.Errorf("%s: got %s|%s|%s, want %s", keys, s.Command, s.Workdir, s.Env["PATH"], want)
		}
	}
}

func TestSecretsOfInstancesAreRedacted(t *testing.T) {
	c, _ := load(t, `[service.a]
command = "app"
env.SHARED = "sesame"
secret_env = ["SHARED"]
instance.bob = { env = { SHARED = "sesame", OWN = "sesame", PLAN = "gold" }, secret_env = ["OWN"] }`)
	asJSON, err := json.Marshal(c.Redacted())
	if err != nil || len(c.Instances) != 1 {
		t.Fatal(err, c.Instances)
	}
	for _, text := range []string{string(asJSON), string(c.Redacted().Render())} {
		if strings.Contains(text, "sesame") || !strings.Contains(text, "gold") {
			t.Errorf("it is shown as\n%s", text)
		}
	}
	if got := c.InstanceSettings[c.Instances[0]].Env["OWN"]; got != "sesame" {
		t.Errorf("the original has %q", got)
	}
}

// deployed has the keys that the full file lacks.
var deployed = `[settings]
access_log = "stdout"
access_log_format = "json"
access_log_max_size = "1MiB"
store_max_size = "2GiB"
metrics_public = true

[service.a]
command = "./server"
bundle = "sha256:` + strings.Repeat("ab", 32) + `"
build = "make"
migrate = "./server migrate"
rollout.trial = 0
rollout.timeout = 60
rollout.lazy = true
rollout.guard = 0
rollout.guard_requests = 7
jobs = { report = { command = "./report", schedule = "0 3 * * *", time_zone = "Europe/Berlin", per = "service", timeout = 90 } }
instance = { bob = { env.A = "b", memory_limit_mb = 1, cpu_shares = 2, cpu_limit = 3, pids_limit = 4, io_limit_mb = 5, storage_quota_mb = 6 } }
`

func TestKeysOfDeploys(t *testing.T) {
	c, _ := load(t, deployed)
	s := c.Services[0]
	if s.Command != "./server" || s.Workdir != "" || len(c.Missing) > 0 {
		t.Errorf("the paths leave the bundle: %s in %q, missing %v", s.Command, s.Workdir, c.Missing)
	}
	if want := (&api.RolloutRules{Trial: new(api.Duration), Timeout: api.Seconds(60), Lazy: true, Guard: new(int), GuardRequests: 7}); !s.RolloutRules.Equal(want) {
		t.Errorf("rollout: %+v", s.RolloutRules)
	}
	if want := (api.Job{Command: "./report", Schedule: "0 3 * * *", TimeZone: "Europe/Berlin", Per: api.PerService, Timeout: api.Seconds(90)}); s.Jobs["report"] != want {
		t.Errorf("jobs: %+v", s.Jobs)
	}
	if got := c.InstanceSettings[api.Ref{Service: "a", ID: "bob"}].Limits(); got != [6]int64{1 << 20, 2, 3, 4, 5 << 20, 6 << 20} {
		t.Errorf("limits: %v", got)
	}
}
