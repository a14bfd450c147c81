package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

const imaged = `
[service.a]
image = "registry.example.com/acme/db:1.4"
user = "db:db"
writable_root = true
writable = ["/var/lib/db/", "cache"]
stop_signal = "int"
health_command = "db ping"
port = 8080
listen = 5432
internal = true
allow = ["b:*", "*:{id}"]

[service.b]
image = "shop"
args = []
network = "host"
startup_timeout = 10

[service.c]
image = "shop"
args = ["serve"]
workdir = "app"

[service.d]
image = "shop"
command = "bin/absent --now"

[instances]
a = ["one", "two"]
`

// Nothing of an image is looked for on this machine, whoever reads the file.
func TestImagesAreNotResolved(t *testing.T) {
	own, dir := load(t, imaged)
	if err := os.WriteFile(filepath.Join(dir, fileName), []byte(imaged), 0o600); err != nil {
		t.Fatal(err)
	}
	pushed, err := LoadPushed(dir)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := ParseFile([]byte(imaged), "/srv")
	if err != nil {
		t.Fatal(err)
	}
	type program struct {
		command, workdir string
		args             []string
		network          api.Network
		startup          api.Duration
	}
	want := []program{
		{"", "", nil, api.NetworkPrivate, api.Seconds(60)},
		{"", "", []string{}, api.NetworkHost, api.Seconds(10)},
		{"", "app", []string{"serve"}, api.NetworkPrivate, api.Seconds(60)},
		{"bin/absent", "", []string{"--now"}, api.NetworkPrivate, api.Seconds(60)},
	}
	for name, c := range map[string]*Config{"own": own, "pushed": pushed, "parsed": parsed} {
		for i, s := range c.Services {
			if got := (program{s.Command, s.Workdir, s.Args, s.Network, s.StartupTimeout}); !reflect.DeepEqual(got, want[i]) {
				t.Errorf("%s, %s: got %#v, want %#v", name, s.Name, got, want[i])
			}
			if (s.Source == api.SourceAPI) != (c == pushed) {
				t.Errorf("%s, %s: source %s", name, s.Name, s.Source)
			}
		}
		if a := c.Services[0]; len(c.Missing)+len(c.Warnings) > 0 || a.StopSignal != "SIGINT" || a.Writable[0] != "/var/lib/db" {
			t.Errorf("%s: missing %v, warnings %q, service %+v", name, c.Missing, c.Warnings, a)
		}
	}
}

func TestImageProblems(t *testing.T) {
	for text, want := range map[string]string{
		`image = ""`:                            "or an image",
		`image = "me:sesame@example.com/a"`:     "service.a.image",
		"image = 'a'\nbuild = 'make'":           "service.a.build",
		"image = 'a'\nisolation = 'process'":    "service.a.isolation",
		"image = 'a'\nstop_signal = 'STOP'":     "service.a.stop_signal",
		"image = 'a'\nallow = ['none', 'shop']": "service.a.allow",
		"image = 'a'\nwritable = ['/a/../b']":   "folders of the image",
		"command = 'a'\nuser = 'www'":           "service.a.user",
	} {
		_, err := ParseFile([]byte("[service.a]\n"+text), "")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

const withEnvFile = "[service.a]\nimage = 'a'\nenv_file = 'a.env'\nenv.OWN = 'toml'\n"

func TestEnvFile(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	write(fileName, withEnvFile)
	_, err := Load(options(dir))
	refused(err, "does not exist")
	_, err = LoadPushed(dir) // a deploy would remove the cluster's values
	refused(err, "in secret_env")
	if _, err := ParseFile([]byte(withEnvFile+"secret_env = ['PASSWORD']"), dir); err != nil {
		t.Error(err)
	}
	write("a.env", "PASSWORD='sesame\n")
	_, err = Load(options(dir))
	refused(err, "line 1")
	write("a.env", "\ufeffPASSWORD=sesame\r\nOWN=file\r\n")
	for _, load := range []func(string) (*Config, error){LoadPushed, func(dir string) (*Config, error) { return Load(options(dir)) }} {
		c, err := load(dir)
		if err != nil {
			t.Fatal(err)
		}
		if s := c.Services[0]; s.Env["PASSWORD"] != "sesame" || !reflect.DeepEqual(s.Redacted().Env, map[string]string{"OWN": "toml"}) {
			t.Errorf("got %v with the secrets %v", s.Env, s.SecretEnv)
		}
	}
}

func TestWordsOfDocker(t *testing.T) {
	for line, want := range map[string]string{
		`writable = ["appdata:/srv/x:rw"]`: `such as "/srv/x"`, `allow = []`: `["none"]`,
		`volumes = ["a:/b"]`: "writable = ", `ports = ["80:80"]`: "listen = ", `expose = [80]`: "leave it out",
		`environment.A = "b"`: "env = ", `entrypoint = "a"`: "command replaces", `healthcheck = { test = "a" }`: "health_command",
		`depends_on = ["b"]`: "leave it out", `networks = ["n"]`: "allow says", `working_dir = "/"`: "workdir",
	} {
		if _, err := ParseFile([]byte("[service.a]\nimage = 'a'\n"+line), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

// The values of env_file arrive as written, and are no reason to hide tenement.toml.
func TestEnvFileIsApart(t *testing.T) {
	dir := write(t, map[string]string{
		fileName: "[service.a]\nimage = 'a'\nenv_file = 'a.env'\nsecret_env = ['P']\nenv.OWN = '{id}'\n", "a.env": "P=ab{id}#c\n",
	})
	if err := os.Chmod(filepath.Join(dir, fileName), 0o644); err != nil {
		t.Fatal(err)
	}
	c, err := Load(options(dir))
	if err != nil {
		t.Fatal(err)
	}
	env := c.Services[0].Env
	if got := api.Expand(env["P"]+" "+env["OWN"], api.Ref{ID: "one"}, "", 0, ""); got != "ab{id}#c one" || len(c.Warnings) > 0 {
		t.Errorf("got %q, warnings %q", got, c.Warnings)
	}
}
