package compose

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

type files map[string]string

func (f files) write(t *testing.T, dir string) {
	t.Helper()
	for name, text := range f {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// convert converts a project, and loads the result as a server does.
func (f files) convert(t *testing.T) (*Result, *config.Config, error) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "shop")
	f.write(t, dir)
	result, err := Convert(Find(dir), func(name string) string { return map[string]string{"SHELL_SET": "shell"}[name] })
	if err != nil {
		return nil, nil, err
	}
	files(result.Secrets).write(t, dir)
	files{"tenement.toml": string(result.Text)}.write(t, dir)
	c, err := config.Load(config.Options{Dir: dir})
	if err != nil {
		t.Fatalf("%v\n%s", err, result.Text)
	}
	for _, note := range result.Notes {
		if _, text, _ := strings.Cut(note, ": "); !strings.Contains(string(result.Text), text) {
			t.Errorf("the file lacks the note %q", note)
		}
	}
	result.Text = []byte(strings.ReplaceAll(string(result.Text), dir, "DIR"))
	return result, c, nil
}

func one(keys string) files { return files{"compose.yaml": "services:\n  a: {image: x, " + keys + "}"} }

func (f files) and(name, text string) files { f[name] = text; return f }

// projects lists what the result holds, a part a line. A part after ! must be absent.
var projects = []struct {
	files files
	want  string
}{
	{one(`command: run "a b" -p`), `args = ["run", "a b", "-p"]` + "\n!command =\nwritable_root = true\nspawn_on_request = false\na = [\"one\"]\nworker"},
	{one(`command: [], read_only: true`), "args = []\n!writable_root"},
	{one(`entrypoint: [/my app]`), `command = "'/my app'"` + "\n!args"},
	{one(`entrypoint: sh -c, command: [ls]`), "command = \"sh\"\nargs = [\"-c\", \"ls\"]"},
	{one(`entrypoint: "", command: ls -l`), "command = \"ls\"\nargs = [\"-l\"]"},
	{one(`command: "'"`), "# [service.a]\nnot closed"},
	{one(`user: 1000, working_dir: /app, stop_signal: 2, stop_grace_period: 1m30s, restart: "on-failure:5"`), `user = "1000"
workdir = "/app"
stop_signal = "SIGINT"
stop_timeout = "1m30s"
restart = "on-failure"
max_restarts = 5`},
	{one(`restart: no, stop_signal: SIGRTMIN+3, mem_limit: lots`), "restart = \"never\"\n\"SIGRTMIN+3\" is left out\n\"lots\" is left out"},
	{one(`cpu_shares: 2048, pids_limit: -1, deploy: {resources: {limits: {memory: 1.5G, cpus: "0.07"}, reservations: {memory: 1g}}}`), `memory_limit_mb = 1536
cpu_limit = 7
cpu_shares = 200
!pids_limit
not carried over: deploy.resources.reservations.memory`},
	{one(`ports: ["22:22", "53:53/udp", "[::1]:8000-8001:80-81"]`), "port = 80\nport 22 is not\nonly TCP\nonly the first\ninternal = true\nloopback only\n!serves http"},
	{one(`ports: ["127.0.0.1:9000:9000", "80:80"]`), "port = 80 # serves\n!internal"},
	{one(`ports: []`), "internal = true\nallow = [\"*:{id}\"]"},
	{one(`volumes: ["/usr/share:/shared"]`), "/usr/share:/shared:rw\nall instances on a server share /usr/share"},
	{one(`ports: [{target: 5432, published: "15432"}]`), "port = 5432\n# listen = 15432\ninternal = true"},
	{one(`expose: [3000, x]`), "port = 3000\ninternal = true\n!listen\n\"x\" is not carried"},
	{one(`healthcheck: {test: [CMD, check, "a b"], interval: 5s, start_period: 2m, retries: 3}`), `health_command = "check 'a b'"
health_interval = "5s"
startup_timeout = "2m"
healthcheck.retries`},
	{one(`healthcheck: {disable: true}`), `health_command = "none"`},
	{one(`privileged: true, cap_add: [A], devices: [/dev/a], network_mode: host, labels: {a: sesame}, x-mine: 1`), "privileged is not\ncap_add is not\ndevices is not\nnetwork_mode is not\nover: labels\n!sesame\n!x-mine"},
	{
		one(`volumes: ["v:/data/", /data/in, "./pg:/var/lib/pg", "./new:/srv", "./conf:/conf", "./init:/docker-entrypoint-initdb.d", "/var/run/docker.sock:/s",
      {type: bind, source: ./a.ini, target: /a.ini, read_only: true}, {type: tmpfs, target: /t}]`).and("pg/f", "").and("conf/f", "").and("init/f", "").and("a.ini", ""),
		`writable = ["/data", "/var/lib/pg", "/srv"]
mounts = ["DIR/conf:/conf", "DIR/init:/docker-entrypoint-initdb.d", "DIR/a.ini:/a.ini"]
DIR/pg are not copied
/conf is mounted read-only
there is no Docker
tmpfs at /t`,
	},
	{
		files{"compose.yaml": "services: {a: {build: {context: ., args: {A: b}}, volumes: ['.:/app', 'v:/v'], secrets: [s, e]}, b: {image: x, volumes: ['v:/w']}}\nsecrets: {s: {file: s.txt}, e: {environment: E}}"},
		"image = \"shop-a\"\ndocker build -t shop-a .\nbuild.args\nsources at /app\nno longer shared with b\nDIR/s.txt:/run/secrets/s\nsecrets.e is not",
	},
	{
		files{
			"compose.yaml": `
x-a: &a {image: first, user: a, environment: [A=1, B=1]}
x-b: &b {image: second, working_dir: /b}
services:
  a: {<<: [*a, *b], user: own, ports: [80]}
  b: {extends: a, environment: {B: 2.10}}
  c: {extends: {file: sub/base.yml, service: base}}
  d: {image: x, profiles: [debug]}
include: [sub/more.yml]`, "sub/base.yml": "services: {base: {image: base, volumes: ['./f.ini:/f.ini:ro']}}", "sub/more.yml": "services: {e: {image: more}}",
			"compose.override.yaml": "services: {a: {ports: !override [81], working_dir: !reset null}}",
		},
		"!second\nuser = \"own\"\nenv.B = \"1\"\nenv.B = \"2.10\"\nport = 81\n!port 80 is\nDIR/sub/f.ini\n# [service.d]\n# d = \nimage = \"more\"",
	},
	{
		files{"compose.yaml": `
services:
  My.DB: {image: x, container_name: pg, networks: {n: {aliases: [store]}}}
  my_job: {image: x}
  web:
    image: x
    deploy: {replicas: 2}
    links: ["My.DB:linked"]
    depends_on: {my_job: {condition: service_completed_successfully}}
    environment: {URL: "pg://pg:1@pg:5432/pg", DB_HOST: store, DB_USER: pg, A: "linked:5432", DB_PASSWORD: "x@pg"}`},
		`[service.my-db]
port = 5432
"pg://pg:1@my-db:5432/pg"
DB_HOST = "my-db"
DB_USER = "pg"
A = "my-db:5432"
"x@pg"
secret_env = ["DB_PASSWORD", "URL"]
allow = ["*:{id}", "web:copy-2"]
allow = ["*:{id}", "my-db:one", "my_job:one"]
web = ["one", "copy-2"]
# [service.my_job]`,
	},
	{files{"docker-compose.yml": "web:\n  image: 'me:sesame@example.com/a'\n\"a\\n[b]\": {image: x}"}, "# [service.web]\n!sesame\n[service.a-b]"},
	{one(`command: "--pass ${DB_PASS} ${NONE}"`).and(".env", "DB_PASS=x"), "args = [\"--pass\", \"x\"]\nvalue of $DB_PASS\nempty: NONE"},
}

func TestConvert(t *testing.T) {
	for _, p := range projects {
		result, _, err := p.files.convert(t)
		if err != nil {
			t.Errorf("%v: %v", p.files, err)
			continue
		}
		for part := range strings.SplitSeq(p.want, "\n") {
			if text, absent := strings.CutPrefix(part, "!"); strings.Contains(string(result.Text), text) == absent {
				t.Errorf("want %s in\n%s", part, result.Text)
			}
		}
	}
}

// The program gets what Docker would give it, and the file that people commit has no value of .env.
func TestVariables(t *testing.T) {
	const password = "se'sa\"me $x {id} \\n"
	text := strings.ReplaceAll(`services:
  a:
    image: x
    env_file: [a.env, {path: absent.env, required: false}]
    healthcheck:
      test: printf %s, $PW "${PW}" 'a${PW}' $$OWN
    environment:
      OWN: own
      TEXT: '{"a":{}} {port} {brace} $$HOME $5'
      FORMS: ${NONE:-${EMPTY:-d}} ${EMPTY-d}. ${SHELL_SET:+p} ${NONE+p}. $SHELL_SET
      URL: db://u:${PW}@db
      PW:
`, "\n", "\r\n")
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	result, c, err := files{
		"compose.yaml": string(wide), ".env": "\ufeffEMPTY=\r\nSHELL_SET=file\r\n" + `PW="se'sa\"me $$x {id} \\n"`,
		"a.env": "OWN=lost\nA=sesame\nB=${A}2\nC='${A}'\nSHELL_SET\n",
	}.convert(t)
	if err != nil {
		t.Fatal(err)
	}
	s := c.Services[0]
	check := exec.CommandContext(t.Context(), "sh", "-c", s.HealthCommand)
	for name, want := range map[string]string{
		"OWN": "own", "TEXT": `{"a":{}} {port} {brace} $HOME $5`, "FORMS": "d . p . shell", "URL": "db://u:" + password + "@db",
		"PW": password, "B": "sesame2", "C": "${A}", "SHELL_SET": "shell",
	} {
		got := api.Expand(s.Env[name], api.Ref{ID: "one"}, "", 0, "")
		if check.Env = append(check.Env, name+"="+got); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if out, err := check.Output(); string(out) != fmt.Sprintf("%s,%[1]s,a%[1]s,own,", password) {
		t.Errorf("%s printed %s, %v", s.HealthCommand, out, err)
	}
	if shown := fmt.Sprint(string(result.Text), result.Notes, s.Redacted().Env); strings.Contains(shown, "sesame") || strings.Contains(shown, "se'sa") || result.Exposes {
		t.Errorf("a secret is in %s", shown)
	}
}

func TestBadProjects(t *testing.T) {
	aliases, doubling := "a0: &a0 [x, x]\n", "A0=xxxxxxxx\n"
	for i := range 40 {
		aliases += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
		doubling += fmt.Sprintf("A%d=${A%d}${A%[2]d}\n", i+1, i)
	}
	for _, tt := range []struct {
		files files
		want  string
	}{
		{files{"compose.yaml": ""}, "0 services"},
		{files{"compose.yaml": "services:\n\ta: 1"}, "line 2"},
		{files{"compose.yaml": aliases}, "too large"},
		{files{"compose.yaml": "a: &a [*a]"}, "refers to itself"},
		{files{"compose.yaml": "include: [compose.yaml]"}, "refers to itself"},
		{one("extends: a"), "refers to itself"},
		{one("extends: b"), `no service "b"`},
		{one("user: '${A:-'"), "closing brace"},
		{one("").and(".env", doubling), "too large"},
		{one("").and(".env", "A='sesame"), "line 1"},
	} {
		if _, _, err := tt.files.convert(t); err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("got %v, want %s", err, tt.want)
		}
	}
}

// Whatever is converted loads.
func FuzzConvert(f *testing.F) {
	for _, p := range projects {
		f.Add(p.files["compose.yaml"], p.files[".env"])
	}
	f.Fuzz(func(t *testing.T, text, env string) {
		_, _, _ = files{"compose.yaml": text, ".env": env}.convert(t)
	})
}
