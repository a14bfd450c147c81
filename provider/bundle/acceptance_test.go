package bundle_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/acctest"
	"github.com/tenement-fleet/tenement/runtime/bundle"
)

// project is a directory with a program's files and its Terraform configuration.
type project struct {
	*acctest.Dir
	*acctest.Cluster
	t *testing.T
}

// newProject starts a server whose programs answer with the file "version" of their bundle.
func newProject(t *testing.T, now func() time.Time) *project {
	p := &project{Cluster: acctest.Here(t, 1, acctest.Config{Machine: acctest.Versioned(t), Now: now}), Dir: acctest.Workspace(t, t.TempDir()), t: t}
	p.Env = append(p.Env, "XDG_CACHE_HOME="+t.TempDir())
	p.Write("provider.tf", p.HCL("terraform {\n  required_providers {\n    ten = { source = \"tenement/ten\" }\n  }\n}\n"))
	p.Write("version", "one")
	return p
}

// says runs terraform, which must succeed or fail as told, and print all the texts.
func (p *project) says(command string, succeeds bool, texts ...string) {
	p.t.Helper()
	out, err := p.Try(p.t.Context(), strings.Fields(command)...)
	flat := strings.Join(strings.Fields(out), " ")
	if (err == nil) != succeeds || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(flat, text) }) {
		p.t.Fatalf("terraform %s: %v, want %q in\n%s", command, err, texts, out)
	}
}

func (p *project) serves(version string) {
	p.t.Helper()
	p.Nodes[0].Want("alice.notes.localhost", "/", version)
}

func (p *project) service(more string) {
	p.Write("main.tf", `
resource "ten_bundle" "notes" { source_dir = path.module }
resource "ten_instance" "alice" {
  service = ten_service.notes.name
  id      = "alice"
}
resource "ten_service" "notes" {
  name      = "notes"
  command   = "true"
  isolation = "process"
  rollout   = { trial = "0ms", guard = 0 }
  `+more+"\n}\n")
}

const (
	apply     = "apply -auto-approve"
	unchanged = "plan -detailed-exitcode"
)

func TestDeployAndGoBack(t *testing.T) {
	t.Parallel()
	p := newProject(t, nil)
	p.service("bundle = ten_bundle.notes.digest\n" + `jobs = { report = { command = "true", schedule = "0 3 29 2 *", timeout = "60s" } }`)
	p.says(apply, true, `+ bundle = "sha256:`)
	p.serves("one")
	p.says(unchanged, true) // although the state is in the directory now

	p.Write("version", "broken")
	p.says(apply, false, "Service notes is not rolled out", "notes:alice", "exit code 3")
	p.serves("one")
	p.says("plan", true, `~ bundle = "sha256:`, "0 to add, 1 to change")

	p.Write("version", "two")
	p.says(apply+" -refresh=false", true) // the state knows the revision that going back has made
	p.serves("two")
}

func TestBundleThatIsNotNamed(t *testing.T) {
	t.Parallel()
	p := newProject(t, nil)
	p.service("")
	p.says(apply, true)

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	tree, err := bundle.Scan(ctx, p.Path, bundle.Options{Ignore: []string{"*.tf*"}})
	if err != nil {
		t.Fatal(err)
	}
	p.follow(p.Client.ChangeService(ctx, "notes", api.ServiceChange{Bundle: tree.Bundle.Digest}))
	p.says(unchanged, true)
	p.service(`env = { A = "1" }`)
	p.says(apply, true)
	p.serves("one")

	p.service(`bundle = "none"`)
	p.Write("data.tf", "data \"ten_service\" \"notes\" { name = ten_service.notes.name }\noutput \"gone\" { value = data.ten_service.notes.bundle == null }\n")
	p.says(apply, true, "gone = true")
	p.says(unchanged, true)
}

// Nothing but env_wo_version can show that the former secret holds again.
func TestSecretThatWentBack(t *testing.T) {
	t.Parallel()
	p := newProject(t, nil)
	p.service("env_wo = { KEY = \"good\" }\nenv_wo_version = 1")
	p.says(apply, true)
	p.service("env_wo = { KEY = \"broken\" }\nenv_wo_version = 2")
	p.says(apply, false, "is not rolled out")
	p.service("env_wo = { KEY = \"better\" }\nenv_wo_version = 2")
	p.says(apply, true, "env_wo_version = 1 -> 2")

	deploy := func(value string) {
		p.follow(p.Client.ChangeService(t.Context(), "notes", api.ServiceChange{Env: map[string]string{"A": value}}))
	}
	first, err := p.Client.History(t.Context(), "notes")
	if err != nil {
		t.Fatal(err)
	}
	deploy("1")
	p.service("env = { A = 1 }\nenv_wo = { KEY = \"better\" }\nenv_wo_version = 2")
	p.says(unchanged, true) // a later revision inherits the secret
	p.follow(p.Client.Rollback(t.Context(), "notes", first.Revisions[0].Revision))
	p.says("plan", true, "env_wo_version = 1 -> 2")
	deploy("2")
	p.says("plan", true, "env_wo_version = 1 -> 2")
}

// follow waits for the outcome of a change that Terraform has not made.
func (p *project) follow(s *api.Service, err error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Minute)
	defer cancel()
	if err == nil {
		_, err = p.Client.FollowRollout(ctx, s, nil)
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// A killed apply leaves a rollout that its state does not know.
func TestRolloutThatNobodyWaitedFor(t *testing.T) {
	t.Parallel()
	p := newProject(t, nil)
	p.service("bundle = ten_bundle.notes.digest")
	p.says(apply, true)
	s, err := p.Client.Service(t.Context(), "notes")
	if err != nil {
		t.Fatal(err)
	}
	s.Env, s.RolloutRules.Trial = map[string]string{"A": "1"}, new(api.Seconds(600))
	if _, err := p.Client.PutService(t.Context(), s, nil); err != nil {
		t.Fatal(err)
	}
	p.says("plan", true, "- unready =")
}

func TestNoFiles(t *testing.T) {
	t.Parallel()
	p := newProject(t, nil)
	p.Write("main.tf", "resource \"ten_bundle\" \"b\" {\n  source_dir = \".\"\n  ignore = [\"*\"]\n}\n")
	p.says(apply, false, "has no files to send")
}

func TestDirectory(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	p := newProject(t, func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) })
	pushed := func(want int) {
		t.Helper()
		if all, err := p.Client.Bundles(t.Context()); err != nil || len(all) != want {
			t.Fatalf("the cluster has %d bundles, want %d: %v", len(all), want, err)
		}
	}
	p.Write(".env", "PASSWORD=hunter2hunter2\n")
	p.Write("main.tf", `resource "ten_bundle" "b" { source_dir = "." }`)
	p.says("plan", false, "Files look like secrets", ".env:")

	p.Write("main.tf", "resource \"ten_bundle\" \"b\" {\n  source_dir = \".\"\n  allow_secrets = [\".env\"]\n  ignore = [\"*.rc\"]\n}\n")
	p.says("plan -out=tfplan", true, "files = 2")
	p.Write("version", "changed")
	p.says("apply tfplan", false, "digest")
	pushed(0)
	p.says(apply, true)

	p.Write("service.tf", "resource \"ten_service\" \"s\" {\n  name = \"s\"\n  command = \"true\"\n  bundle = ten_bundle.b.digest\n}\n")
	p.says("plan -out=tfplan", true, "1 to add")
	ahead.Store(int64(2 * time.Hour))
	if _, err := p.Client.CleanBundles(t.Context()); err != nil {
		t.Fatal(err)
	}
	pushed(0)
	p.says("apply tfplan", false, "Plan and apply again")
	p.says(apply, true, "2 added")
	pushed(1)

	p.Write("main.tf", `resource "ten_bundle" "b" { source_dir = "missing" }`)
	p.says("destroy -auto-approve", true, "2 destroyed")
}
