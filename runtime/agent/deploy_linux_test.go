package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/drivertest"
	"github.com/tenement-fleet/tenement/runtime/namespace"
	"github.com/tenement-fleet/tenement/runtime/sandbox"
	"github.com/tenement-fleet/tenement/runtime/storage"
)

// deployNode is a node with real processes and real snapshots, whose bundles are plain directories.
type deployNode struct {
	*realNode
	store   *storage.Store
	visits  atomic.Int64
	sick    atomic.Bool  // health checks fail
	checks  atomic.Int64 // that have failed
	onFetch hook[func(ctx context.Context) error]
}

func newDeployNode(t testing.TB, level api.Isolation) *deployNode {
	t.Helper()
	var drv driver.Driver
	switch level {
	case api.IsolationNamespace:
		drv = drivertest.Open(t, namespace.New)
	case api.IsolationSandbox:
		drv = drivertest.Open(t, sandbox.New)
	}
	n := &deployNode{}
	t.Cleanup(func() { // after the agent
		if n.store != nil {
			_ = n.store.Close()
		}
	})
	if n.realNode = newRealNode(t); drv != nil {
		n.driver = drv
	}
	n.must(os.MkdirAll(n.path(".ten"), 0o700))
	var err error
	n.store, err = storage.Open(storage.Config{DataDir: n.path(), Dir: n.path(".ten")})
	n.must(err)
	n.restart()
	return n
}

func (n *deployNode) restart() {
	if n.agent != nil {
		n.stop()
	}
	n.open(func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(n.t.Output(), nil))
		c.Drivers, c.Hidden = map[api.Isolation]driver.Driver{n.driver.Name(): n.driver}, []string{c.DataDir}
		c.Gate, c.Readiness, c.Checker, c.Bundles, c.Storage, c.Snapshots = n, n.readiness, n, n, n.store, n.store
		c.Now = n.now
	})
}

func (n *deployNode) must(err error) {
	if n.t.Helper(); err != nil {
		n.t.Fatal(err)
	}
}

func (n *deployNode) path(parts ...string) string {
	return filepath.Join(append([]string{n.dirs, "data"}, parts...)...)
}

func (n *deployNode) OpenRevision(ref api.Ref, ep api.Endpoint, _ uint64) { n.Open(ref, ep) }

func (n *deployNode) Watch(api.Ref) func() bool {
	before := n.visits.Load()
	return func() bool { return n.visits.Load() != before }
}

func (n *deployNode) Check(context.Context, api.Ref, api.Endpoint, string) error {
	if n.sick.Load() {
		n.checks.Add(1)
		return errors.New("status 500")
	}
	return nil
}

func (n *deployNode) Prepare(string) (bool, error) { return n.onFetch.get() == nil, nil }

func (n *deployNode) Dir(ctx context.Context, digest string) (dir string, err error) {
	if f := n.onFetch.get(); f != nil {
		err = f(ctx)
	}
	return n.path(".ten", digest), err
}

func (n *deployNode) Copy(ctx context.Context, digest, dst string) error {
	dir, err := n.Dir(ctx, digest)
	if err != nil {
		return err
	}
	return os.CopyFS(dst, os.DirFS(dir))
}

// version returns a revision of the service with a bundle of its own. Its migration appends its number to
// the file db. The program is a script that runs the test binary.
func (n *deployNode) version(number uint64, change ...func(*api.Service)) *api.Service {
	svc := testService(true)
	svc.Revision, svc.Isolation, svc.Bundle = number, n.driver.Name(), fmt.Sprintf("%064d", number)
	svc.Command, svc.Migrate, svc.StartupTimeout = "./run", "cat /app/version >> {data_dir}/db", api.Duration(time.Minute)
	self, err := os.Executable()
	n.must(err)
	svc.Env, svc.Mounts = map[string]string{envProgram: "tcp", "FILE": "/app/version"}, []api.Mount{api.Mount(self)}
	for name, text := range map[string]string{
		"run": "#!/bin/sh\nexec " + self, "version": fmt.Sprint(number), "tenement.toml": "secret", "sub/tenement.toml": "secret", "sub/media/seed": "seed",
	} {
		file := n.path(".ten", svc.Bundle, name)
		n.must(errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), removeFile(file), os.WriteFile(file, []byte(text), 0o555)))
	}
	for _, f := range change {
		f(svc)
	}
	return svc
}

// promote makes a revision the one that the instance runs without being told.
func (n *deployNode) promote(svc *api.Service) {
	n.mu.Lock()
	n.services[svc.Name] = svc
	n.mu.Unlock()
	n.tell(ref1, nil)
}

// try has the instance try a revision in a rollout.
func (n *deployNode) try(svc *api.Service) {
	c := *svc
	c.Rollout = &api.Rollout{Revision: svc.Revision, Promoted: 1, Phase: api.PhaseSleepers}
	n.tell(ref1, &c)
}

func (n *deployNode) until(what string, holds func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			o, _ := n.agent.Observed(ref1)
			n.t.Fatalf("waited in vain for %s: %+v", what, o)
		}
	}
}

func (n *deployNode) reaches(state api.State, revision uint64, reason string) (o api.Observed) {
	n.t.Helper()
	n.until(fmt.Sprint(state, " ", revision, " ", reason), func() bool {
		o, _ = n.agent.Observed(ref1)
		return o.State == state && o.ServiceRevision == revision && strings.Contains(o.Reason, reason)
	})
	return o
}

// serves promotes a revision and waits until it runs.
func (n *deployNode) serves(svc *api.Service) api.Observed {
	n.t.Helper()
	n.promote(svc)
	return n.reaches(api.StateRunning, svc.Revision, "")
}

func (n *deployNode) db() string {
	b, _ := os.ReadFile(n.path("web/one/db"))
	return string(b)
}

func (n *deployNode) wantDB(want string) {
	if n.t.Helper(); n.db() != want {
		n.t.Fatalf("the data are %q, want %q", n.db(), want)
	}
}

func (n *deployNode) shell(t Task, line string) string {
	n.t.Helper()
	var out, complaint strings.Builder
	t.Command, t.Stdout, t.Stderr = Shell(line), &out, &complaint
	if code, err := n.agent.Execute(n.t.Context(), t); err != nil || code != 0 {
		n.t.Fatalf("%s: exit code %d, %v: %s%s", line, code, err, &out, &complaint)
	}
	return out.String()
}

func TestBundleAsOrdinaryUser(t *testing.T) { drivertest.AsOrdinaryUser(t, "TestBundleAtEachLevel") }

func TestBundleAtEachLevel(t *testing.T) {
	for _, level := range []api.Isolation{api.IsolationProcess, api.IsolationNamespace, api.IsolationSandbox} {
		t.Run(string(level), func(t *testing.T) {
			n := newDeployNode(t, level)
			inSub := func(s *api.Service) { s.Workdir, s.Writable = "sub", []string{"media", "var/new"} }
			one := Task{Ref: ref1}
			before := n.serves(n.version(1, inSub))
			n.shell(one, "printf ed >> media/seed && printf x > var/new/x")
			if level != api.IsolationProcess {
				n.shell(one, `test $PWD = /app/sub && ! touch /app/new && ! chmod u+w /app/run && ! ls /app/tenement.toml && ! ls tenement.toml && ! ls $HOME/../../.ten`)
			}
			n.restart()
			if used, _ := n.agent.BundlesInUse(); n.reaches(api.StateRunning, 1, "").PID != before.PID || len(used) != 1 {
				t.Errorf("not adopted; bundles in use: %v", used)
			}

			v2 := n.version(2, inSub)
			n.serves(v2)
			if got := n.shell(one, "cat $FILE /app/version media/seed var/new/x $HOME/db"); got != "22seededx12" {
				t.Errorf("the instance has %q", got)
			}
			if got := n.shell(Task{Service: v2}, "! ls $HOME/db && cat $FILE media/seed"); got != "2seed" {
				t.Errorf("the service alone has %q", got)
			}
			var built []byte
			n.shell(Task{Service: v2, Keep: func(_ context.Context, dir string) (err error) {
				built, err = os.ReadFile(filepath.Join(dir, "version"))
				return err
			}}, "! ls ../tenement.toml && printf built >> ../version && mkdir -p $HOME/a/b && chmod 500 $HOME/a")
			original, _ := os.ReadFile(n.path(".ten", v2.Bundle, "version"))
			if left, _ := os.ReadDir(n.path(scratchDir)); string(built) != "2built" || string(original) != "2" || len(left) > 0 {
				t.Errorf("built %q from %q, and left %v", built, original, left)
			}

			n.try(n.version(3, func(s *api.Service) { s.Command = "version" }))
			n.reaches(api.StateFailed, 3, "neither a program for this machine nor a script")
		})
	}
}

// BenchmarkWakeFromBundle wakes the same program from a bundle and from a directory of the server, in turn.
func BenchmarkWakeFromBundle(b *testing.B) {
	n := newDeployNode(b, api.IsolationNamespace)
	bundled, dir := n.version(1), filepath.Join(n.dirs, "plain")
	n.must(os.CopyFS(dir, os.DirFS(n.path(".ten", bundled.Bundle))))
	n.agent.cfg.Hidden = append(n.agent.cfg.Hidden, dir+"/tenement.toml")
	plain := n.version(1, func(s *api.Service) { s.Bundle, s.Migrate, s.Workdir, s.Command = "", "", dir, dir+"/run" })
	n.serves(bundled)
	var took [2][]time.Duration
	for b.Loop() {
		for i, svc := range []*api.Service{bundled, plain} {
			n.must(n.agent.Sleep(b.Context(), ref1))
			n.promote(svc)
			began := time.Now()
			n.must(n.agent.Wake(b.Context(), ref1))
			took[i] = append(took[i], time.Since(began))
			<-n.opened
		}
	}
	for i, name := range []string{"µs/bundle", "µs/directory"} {
		slices.Sort(took[i])
		b.ReportMetric(float64(took[i][len(took[i])/2].Microseconds()), name)
	}
}

// The leader moves an instance away from a node that reports Unable.
func TestImageOfAnotherArchitecture(t *testing.T) {
	n := newDeployNode(t, api.IsolationNamespace)
	svc := n.version(1, func(s *api.Service) { s.Image, s.Built, s.Bundle, s.Migrate = "shop:1", s.Bundle, "", "" })
	n.must(os.MkdirAll(n.path(".ten", svc.Built, "mips"), 0o755))
	n.promote(svc)
	if o := n.reaches(api.StateFailed, 1, "the architecture of this server"); !o.Unable || o.Restarts != 0 {
		t.Errorf("got %+v, want that this node is unable, at the first try", o)
	}
}

func TestFetchOfBundle(t *testing.T) {
	n := newDeployNode(t, api.IsolationProcess)
	n.promote(n.version(1, func(s *api.Service) { s.Build = "make" }))
	n.reaches(api.StatePending, 0, reasonUnbuilt)
	arrived := make(chan struct{})
	n.onFetch.set(func(ctx context.Context) error {
		select {
		case <-arrived:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	n.promote(n.version(1, func(s *api.Service) { s.Build, s.Built = "make", s.Bundle }))
	n.reaches(api.StatePending, 0, "fetching bundle")
	close(arrived)
	before := n.reaches(api.StateRunning, 1, "")

	n.onFetch.set(func(context.Context) error { return errors.New("nobody has it") })
	n.promote(n.version(2))
	if o := n.reaches(api.StateRunning, 1, "can't fetch"); o.PID != before.PID {
		t.Error("the old program was stopped in vain")
	}
	n.try(n.version(3))
	n.reaches(api.StateFailed, 3, "can't fetch")
	n.wantDB("1")
}

func TestCauseOfTask(t *testing.T) {
	n := newDeployNode(t, api.IsolationProcess)
	svc, cause := n.version(1, func(s *api.Service) { s.Env["X"], s.SecretEnv = "hunter2", []string{"X"} }), ""
	code, err := n.agent.Execute(t.Context(), Task{Service: svc, Command: Shell(`seq 9999; echo "Error: $X"; exit 3`), Cause: func(line string) { cause = line }})
	if code != 3 || err != nil || cause != "Error: ***" {
		t.Errorf("exit code %d, %v, cause %q", code, err, cause)
	}
}

func TestDisplace(t *testing.T) {
	b := app{dir: t.TempDir(), mounted: true, dataDir: "/data"}
	for _, name := range []string{"main.js", "notes.db"} {
		if err := os.WriteFile(filepath.Join(b.dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got := b.displace(&api.Service{Workdir: "/srv/x", Command: "/srv/x/bin/node", Args: []string{"/srv/x/main.js", "/srv/x/notes.db", "/srv/x/other"}})
	if text := fmt.Sprint(got.Workdir, got.Command, got.Args); text != "/app/bin/node[/app/main.js /srv/x/notes.db /srv/x/other]" {
		t.Error(text)
	}
	for _, dir := range []string{"", "sub", "/app/sub", "{data_dir}", "/srv/{id}", "/mnt/x"} {
		if svc := (&api.Service{Workdir: dir, Mounts: []api.Mount{"/mnt"}}); b.displace(svc) != svc {
			t.Errorf("workdir %q was replaced", dir)
		}
	}
}

func FuzzRewrite(f *testing.F) {
	b := app{dir: "/COPY", dataDir: "/app/data"}
	for text, want := range map[string]string{
		"/app": "/COPY", "/app/bin:/usr/bin:/app/x": "/COPY/bin:/usr/bin:/COPY/x", "--root=/app cd '/app/app'": "--root=/COPY cd '/COPY/app'",
		"sqlite:////app/x file:///app/y":                                             "sqlite:////COPY/x file:///COPY/y",
		"/apple ./app /srv/app /app.js /app/data/web http://app/app postgres:///app": "/apple ./app /srv/app /app.js /app/data/web http://app/app postgres:///app",
	} {
		if f.Add(text); b.rewrite(text) != want {
			f.Errorf("%q becomes %q", text, b.rewrite(text))
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		back := strings.NewReplacer(b.dir, "/app")
		if got := b.rewrite(text); back.Replace(got) != back.Replace(text) {
			t.Errorf("%q becomes %q", text, got)
		}
	})
}
