package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// localApp is a directory with the test program, and the server that it is deployed to.
type localApp struct {
	*ten
	dir string
}

func newLocalApp(t *testing.T, serverFile string) *localApp {
	t.Helper()
	l := &localApp{startTen(t, serverFile), t.TempDir()}
	program, err := os.ReadFile(appBinary)
	if err != nil {
		t.Fatal(err)
	}
	l.write("app", string(program))
	return l
}

func (l *localApp) write(name, text string) {
	l.t.Helper()
	if err := os.WriteFile(filepath.Join(l.dir, name), []byte(text), 0o700); err != nil {
		l.t.Fatal(err)
	}
}

// says runs a command line, in which DIR is the directory, and returns its standard output. No
// command may print a secret.
func (l *localApp) says(line string, code int, wants ...string) string {
	l.t.Helper()
	stdout, stderr, got := l.exec(strings.Fields(strings.ReplaceAll(line, "DIR", l.dir))...)
	all := stderr + stdout
	l.t.Logf("$ ten %s\n%s", line, all)
	for _, want := range append(wants, "") {
		if got != code || !strings.Contains(all, want) || strings.Contains(all, "sesame") {
			l.t.Fatalf("exit %d, want %d, %q and no secret", got, code, want)
		}
	}
	return stdout
}

const localAppFile = `[service.app]
command = "./app"
startup_timeout = 60
rollout.trial = 0
`

func TestDeployKeepsVariablesAndSecrets(t *testing.T) {
	t.Parallel()
	l := newLocalApp(t, "")
	const file = localAppFile + `env.LOG = "info"
secret_env = ["KEY"]
instance.alice = { env.OWN = "sesame-alice", secret_env = ["OWN"] }
`
	l.says("deploy app --from DIR", 3, "'ten init'")
	l.write("tenement.toml", file+"env.OLD = 'x'")
	l.write(".env", "KEY=sesame-key\n")
	l.says("deploy --from DIR", 2, "KEY of app has no value")
	l.says("push DIR", 2, ".env looks like a secret", "--yes", ".tenignore")
	l.says("bundles", 0, "no bundles")
	l.says("deploy --from DIR --env-file DIR/.env", 0, ": 1 file,", "started app:alice", "is promoted")
	l.write(".tenignore", ".env\n")

	l.says("env set app LOG=debug", 0, "is promoted")
	l.says("env set app:alice --secret LATER=sesame-later", 0, "is running")
	l.write("tenement.toml", file)
	l.says("deploy --from DIR", 0, "is promoted")
	for _, want := range []string{"KEY=sesame-key", "OWN=sesame-alice", "LATER=sesame-later", "LOG=debug"} {
		if env := l.want("alice.app.localhost", "/env", want); strings.Contains(env, "OLD=") {
			t.Error("a variable that has left the file stays")
		}
	}
	before := l.instances()["app:alice"].SettingsRevision()
	l.says("deploy --from DIR", 0, "is unchanged")
	if l.instances()["app:alice"].SettingsRevision() != before {
		t.Error("a deploy that changes nothing restarts the instance")
	}
	l.says("env ls app:alice", 0, "LATER  instance  (secret)", "LOG    service   debug")
	l.says("env unset app:alice LATER TYPO", 0, "TYPO is not set")

	var result struct{ Outcome string }
	if err := json.Unmarshal([]byte(l.says("env set app APP_FAIL=3 --json", 8)), &result); err != nil || result.Outcome != "went_back" {
		t.Errorf("the outcome is %q: %v", result.Outcome, err)
	}
	l.says("rollout --wait", 8, "went back")
	l.says("history", 0, "went back")
	if env := l.want("alice.app.localhost", "/env", "LOG=debug"); strings.Contains(env, "LATER=") {
		t.Error("a variable that was unset stays")
	}
}

func TestDeployBuildsAndIsSteered(t *testing.T) {
	t.Parallel()
	l := newLocalApp(t, "")
	const file = localAppFile + "build = 'cat source && cp source built'\nstorage_quota_soft = true\ninstance.one = {}\n"
	serves := func(id, text string) { t.Helper(); l.want(id+".app.localhost", "/file?name=built", text) }
	l.write("tenement.toml", file)
	l.says("deploy --from DIR", 8, "build: cat: ")
	l.write("source", "first")
	l.says("deploy --from DIR", 0, "build: first")
	serves("one", "first")

	l.write("tenement.toml", strings.Replace(file, "trial = 0", "trial = 3600", 1))
	l.write("source", "second")
	l.says("deploy --from DIR --timeout 1", 4, "the rollout goes on")
	l.says("rollout pause", 0, "is paused")
	l.says("rollout", 0, "paused")
	l.says("rollout app resume --no-wait", 0, "is rolling")
	l.says("rollout abort app", 0, "is promoted")
	serves("one", "first")

	l.write("source", "third")
	digest := l.says("push DIR", 0)
	l.says("deploy app:v2 --bundle "+digest[:19], 0, "build: third", "app:v2 is healthy")
	serves("v2", "third")
	serves("one", "first")
	l.says("limits app:one --storage 64MiB", 0)
	l.says("limits app:one", 0, "64MiB  instance")
	l.says("bundles", 0, digest[7:19])
	l.says("bundles gc", 0, "FREED")
}

// A service of the server's own file has absolute paths. A deploy must not leave it on those.
func TestDeployToServiceOfFile(t *testing.T) {
	t.Parallel()
	l := newLocalApp(t, localAppFile+"instance.one = {}\n")
	l.write("text", "pushed")
	l.says("deploy app --from DIR", 0, "is promoted")
	l.says("env set app LOG=debug", 0)
	l.says("reload", 0)
	l.want("one.app.localhost", "/file?name=text", "pushed")
	l.want("one.app.localhost", "/env", "LOG=debug")
}

func TestBrokenFirstDeployFailsAgain(t *testing.T) {
	t.Parallel()
	l := newLocalApp(t, "")
	l.says("init --name app --command DIR/app --config DIR/tenement.toml", 0)
	text, err := os.ReadFile(filepath.Join(l.dir, "tenement.toml"))
	if err != nil {
		t.Fatal(err)
	}
	file := strings.Replace(string(text), "idle_timeout", "startup_timeout = 60\nmax_restarts = 0\nrollout.trial = 0\nidle_timeout", 1)
	l.write("tenement.toml", file+"[service.app.env]\nAPP_FAIL = '3'\n")
	for range 2 {
		l.says("deploy --from DIR", 8, "app:one failed", "exit code 3")
	}
	l.write("tenement.toml", file)
	l.says("deploy --from DIR", 0, "is promoted")
	l.want("one.app.localhost", "/", "one")
}

// Neither a first deploy nor its correction has a revision to go back to. Both have a trial all the same.
func TestProgramThatDiesSoonFailsItsDeploy(t *testing.T) {
	t.Parallel()
	l := newLocalApp(t, "")
	file := strings.Replace(localAppFile, "trial = 0", "trial = 3600", 1) + "max_restarts = 0\ninstance.one = {}\n"
	for _, life := range []string{"500ms", "501ms"} {
		l.write("tenement.toml", file+"env.APP_LIFE = '"+life+"'\n")
		l.says("deploy --from DIR", 8, "app:one", "exit code 3")
	}
}
