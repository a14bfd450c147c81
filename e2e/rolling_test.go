package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// rolling is three servers, and a directory from which testdata/tenant is deployed to them.
type rolling struct {
	*fleet
	dir string
}

// TestRollingFigures measures what visitors notice of deploys. With TEN_E2E_LONG it has the full
// numbers of instances, the default trial, and a bar for each time.
func TestRollingFigures(t *testing.T) {
	if !long() {
		t.Parallel()
	}
	r := rolling{startFleet(t, 3, ""), t.TempDir()}
	r.compile(0)
	tenants := r.declare("notes", true)
	r.underLoad(tenants)
	r.firstAnswer()
	r.brokenVersions(append(tenants, r.addTenants("notes", len(tenants), sized(3, 100))...))
}

func sized[T any](small, full T) T {
	if long() {
		return full
	}
	return small
}

// compile builds the program with a line that differs for each n.
func (r rolling) compile(n int) {
	source, err := os.ReadFile("testdata/tenant/main.go")
	file := filepath.Join(r.t.TempDir(), "main.go")
	changed := strings.Replace(string(source), "// a changed line", strings.Repeat(fmt.Sprintf("log.Print(%d);", n), n), 1)
	err = errors.Join(err, os.WriteFile(file, []byte(changed), 0o600))
	cmd := exec.Command("go", "build", "-o", filepath.Join(r.dir, "tenant"), file)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, failed := cmd.CombinedOutput(); err != nil || failed != nil {
		r.t.Fatalf("build: %v, %v\n%s", err, failed, out)
	}
}

// tenantService runs the program without a trial.
func tenantService(name string) api.Service {
	return api.Service{
		Name: name, Command: "./tenant", Args: []string{}, Health: "/up", StartupTimeout: api.Duration(patience),
		Isolation: api.IsolationNamespace, IsolationFallbacks: []api.Isolation{api.IsolationProcess},
		RolloutRules: &api.RolloutRules{Trial: new(api.Duration(0))},
	}
}

// declare makes a service in version v1. With data it gets tenants, whose hosts are returned.
func (r rolling) declare(name string, data bool) []string {
	svc := tenantService(name)
	if long() {
		svc.StartupTimeout, svc.RolloutRules = 0, nil // the defaults
	}
	if data {
		svc.Migrate = `echo "migrated-$(cat version)" >> {data_dir}/db`
	}
	r.nodes[0].put("/api/services/"+name, svc)
	r.deploy(name, "v1", 0)()
	if !data {
		return nil
	}
	return r.addTenants(name, 0, sized(3, 30))
}

func (r rolling) addTenants(service string, from, to int) (hosts []string) {
	for i := from; i < to; i++ {
		r.nodes[0].put(fmt.Sprintf("/api/instances/%s:t%d", service, i), api.Instance{Desired: api.DesiredRunning})
		hosts = append(hosts, fmt.Sprintf("t%d.%s.localhost", i, service))
	}
	r.awaitHealthy(service, to)
	return hosts
}

// awaitHealthy waits until every server knows of that many healthy instances.
func (r rolling) awaitHealthy(service string, want int) {
	for _, s := range r.nodes {
		until(r.t, 2*patience, func() error {
			var list []*api.Instance
			if _, err := s.local(r.t.Context(), "GET", "/api/instances?service="+service, &list); err != nil {
				return err
			}
			healthy := 0
			for _, i := range list {
				if i.Service == service && i.Observed != nil && i.Observed.Healthy {
					healthy++
				}
			}
			if healthy != want {
				return fmt.Errorf("%d instances of %s are healthy, want %d", healthy, service, want)
			}
			return nil
		})
	}
}

// deploy starts 'ten deploy' of a version. wait checks its exit code.
func (r rolling) deploy(service, version string, want int) (wait func()) {
	if have, _ := os.ReadFile(filepath.Join(r.dir, "version")); string(have) != version {
		if err := os.WriteFile(filepath.Join(r.dir, "version"), []byte(version), 0o600); err != nil {
			r.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), 4*patience)
	cmd := exec.CommandContext(ctx, tenBinary, "--data-dir", r.nodes[0].dataDir, "deploy", service, "--from", r.dir)
	var out strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cleanEnv(), "XDG_CACHE_HOME="+filepath.Dir(r.dir)), &out, &out
	err := cmd.Start()
	return func() {
		defer cancel()
		if err := errors.Join(err, cmd.Wait()); cmd.ProcessState.ExitCode() != want {
			r.t.Fatalf("deploy of %s to %s: %v, want exit code %d\n%s", version, service, err, want, &out)
		}
	}
}

// posted is one request. All are POSTs, which the proxy may not send twice.
type posted struct {
	host, sent, answer string
	ok                 bool
	began, ended       time.Time
}

// load has a visitor for each host send requests through all servers in turn. Each has had an answer when
// load returns, and sends one more request through each server after stop was called.
func (r rolling) load(hosts []string, path string, pause time.Duration) (stop func() []posted) {
	ctx, cancel := context.WithCancel(r.t.Context())
	all := make([][]posted, len(hosts))
	var begun, ended sync.WaitGroup
	begun.Add(len(hosts))
	for i, host := range hosts {
		ended.Go(func() {
			tick := time.Tick(pause)
			for n, left := 0, len(r.nodes); left > 0; n++ {
				if ctx.Err() != nil {
					left--
				}
				v := posted{host: host, began: time.Now()}
				v.sent = fmt.Sprintln(v.began.UnixNano())
				status, body, err := r.nodes[(i+n)%len(r.nodes)].try("POST", host, path, v.sent)
				if v.ended, v.answer, v.ok = time.Now(), body, err == nil && status == 200; !v.ok {
					v.answer = fmt.Sprintf("%d %.200q %v", status, body, err)
				}
				if all[i] = append(all[i], v); n == 0 {
					begun.Done()
				}
				<-tick
			}
		})
	}
	begun.Wait()
	r.t.Cleanup(ended.Wait)
	return func() []posted {
		cancel()
		ended.Wait()
		return slices.Concat(all...)
	}
}

// checkData compares each tenant's data with its acknowledged writes, and counts a version's migrations.
func (r rolling) checkData(hosts []string, visits []posted, version string, migrations int) {
	for _, host := range hosts {
		db := r.nodes[1].want(host, "/db", "")
		if got := strings.Count(db, "migrated-"+version); got != migrations {
			r.t.Errorf("%s has %d migrations of %s, want %d", host, got, version, migrations)
		}
		for _, v := range visits {
			if v.host == host && v.ok && strings.Count(db, v.sent) != 1 {
				r.t.Fatalf("%s has the acknowledged write %q %d times", host, v.sent, strings.Count(db, v.sent))
			}
		}
	}
}

func slowest(visits []posted) (d time.Duration) {
	for _, v := range visits {
		d = max(d, v.ended.Sub(v.began))
	}
	return d.Round(time.Millisecond)
}

// underLoad: no request fails while tenants and a fleet roll.
func (r rolling) underLoad(tenants []string) {
	members := sized(2, 6)
	r.declare("web", false)
	r.nodes[0].put("/api/fleets/web:f", map[string]int{"replicas": members})
	r.awaitHealthy("web", members)
	writes, reads := r.load(tenants, "/write", 25*time.Millisecond), r.load(slices.Repeat([]string{"web.localhost"}, members), "/", 5*time.Millisecond)
	began := time.Now()
	notes, web := r.deploy("notes", "v2", 0), r.deploy("web", "v2", 0)
	notes()
	web()
	done := time.Now()
	r.awaitHealthy("web", members) // the spares have gone
	visits, failed := append(writes(), reads()...), 0
	for _, v := range visits {
		if !v.ok || v.began.After(done) && v.answer != "v2" {
			if failed++; failed < 20 {
				r.t.Errorf("%s at %s: %s", v.host, v.began.Format(time.StampMilli), v.answer)
			}
		}
	}
	r.checkData(tenants, visits, "v2", 1)
	r.t.Logf("FIGURE: %d of %d requests failed while %d tenants and a fleet of %d rolled in %.1f s; the slowest took %s",
		failed, len(visits), len(tenants), members, done.Sub(began).Seconds(), slowest(visits))
}

// firstAnswer: the time from 'ten deploy' of a changed Go program to its first answer.
func (r rolling) firstAnswer() {
	r.nodes[0].put("/api/services/quick", tenantService("quick"))
	r.deploy("quick", "v1", 0)()
	hosts := r.addTenants("quick", 0, 3)
	var times []time.Duration
	for n := 1; n <= sized(1, 5); n++ {
		if long() {
			r.compile(n)
		}
		stop, version, began := r.load(hosts, "/write", 10*time.Millisecond), fmt.Sprint("c", n), time.Now()
		r.deploy("quick", version, 0)()
		visits := slices.DeleteFunc(stop(), func(v posted) bool { return v.answer != version })
		if len(visits) == 0 {
			r.t.Fatalf("no answer of %s", version)
		}
		first := slices.MinFunc(visits, func(a, b posted) int { return a.ended.Compare(b.ended) })
		times = append(times, first.ended.Sub(began).Round(time.Millisecond))
	}
	slices.Sort(times)
	r.t.Logf("FIGURE: from ten deploy to the first answer, the program's start included: %v", times)
	if long() && times[len(times)/2] > 3*time.Second {
		r.t.Error("the median is above 3 s")
	}
}

// brokenVersions: at most one tenant sees a broken version, and none once it has gone back.
func (r rolling) brokenVersions(tenants []string) {
	for _, version := range sized([]string{"crash"}, []string{"crash", "sick", "faulty"}) {
		stop := r.load(tenants, "/write", sized(25*time.Millisecond, 100*time.Millisecond))
		r.deploy("notes", version, 8)()
		back := time.Now()
		visits := stop()
		hit, failed := map[string]bool{}, 0
		for _, v := range visits {
			if v.answer == "v2" {
				continue
			}
			hit[v.host] = true
			// Only a version that passes its health check gets requests.
			if failed++; failed < 20 && version != "faulty" || v.began.After(back) {
				r.t.Errorf("%s, %s after %s went back: %s", v.host, v.began.Sub(back), version, v.answer)
			}
		}
		r.t.Logf("FIGURE: version %q reached %d of %d tenants, in %d of %d requests; the slowest took %s",
			version, len(hit), len(tenants), failed, len(visits), slowest(visits))
		if len(hit) > 1 {
			r.t.Errorf("%s has reached %v", version, hit)
		}
		r.checkData(tenants, visits, version, 0)
	}
}
