package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestRollingData: each migration takes effect once, through kill -9 in its middle, moves to other
// servers, and sleep.
func TestRollingData(t *testing.T) {
	if !long() {
		t.Skip("skipped: TEN_E2E_LONG is not set; the agent's tests have these cases on one node")
	}
	r := rolling{startFleet(t, 3, ""), t.TempDir()}
	r.compile(0)
	one, signs := r.nodes[0], t.TempDir()
	if err := errors.Join(os.Chmod(signs, 0o777), os.WriteFile(filepath.Join(signs, "hold-v2"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	svc := tenantService("notes")
	svc.Mounts = []api.Mount{api.Mount(signs + ":rw")}
	svc.Migrate = fmt.Sprintf(`v=$(cat version); echo $v >> {data_dir}/db; cd %s; touch $v-{id}; while test -e hold-$v; do sleep 0.05; done`, signs)
	one.put("/api/services/notes", svc)
	r.deploy("notes", "v1", 0)()
	hosts := r.addTenants("notes", 0, 3)
	check := func(want string) {
		t.Helper()
		for _, host := range hosts {
			if got := strings.Join(strings.Fields(one.want(host, "/db", "")), " "); got != want {
				t.Fatalf("%s has %q, want %q", host, got, want)
			}
		}
	}
	owner, _ := r.owners(one, "notes:t0")
	first := owner["notes:t0"]

	wait := r.deploy("notes", "v2", 0)
	until(t, patience, func() error { _, err := os.Stat(filepath.Join(signs, "v2-t0")); return err })
	first.kill()
	if err := os.Remove(filepath.Join(signs, "hold-v2")); err != nil {
		t.Fatal(err)
	}
	first.start()
	wait()
	check("v1 v2")

	one.run("stop", "notes:t0")
	one.waitState("notes:t0", api.StateAsleep)
	r.deploy("notes", "v3", 0)()
	one.waitState("notes:t0", api.StateAsleep)
	if err := os.WriteFile(filepath.Join(r.dir, "version"), []byte("v4"), 0o600); err != nil {
		t.Fatal(err)
	}
	one.run("deploy", "notes", "--from", r.dir, "--lazy")
	for i := range 2 { // the sleeper moves before its migration, and others after theirs
		one.run("node", "drain", fmt.Sprint("n", 1+(slices.Index(r.nodes, first)+i)%3))
	}
	if _, err := os.Stat(filepath.Join(signs, "v4-t0")); err == nil {
		t.Error("the lazy sleeper has migrated before its wake")
	}
	check("v1 v2 v3 v4")
}

// TestRollingSlowMigration: requests wait for a migration that takes longer than any start may.
func TestRollingSlowMigration(t *testing.T) {
	if !long() {
		t.Skip("skipped: TEN_E2E_LONG is not set; the migration takes half a minute")
	}
	t.Parallel()
	r := rolling{startFleet(t, 3, ""), t.TempDir()}
	r.compile(0)
	svc := tenantService("notes")
	svc.StartupTimeout, svc.RequestTimeout = api.Duration(5*time.Second), api.Duration(5*time.Second)
	svc.Migrate = "grep v1 version || sleep 32"
	r.nodes[0].put("/api/services/notes", svc)
	r.deploy("notes", "v1", 0)()
	stop := r.load(slices.Repeat(r.addTenants("notes", 0, 1), 6), "/write", 50*time.Millisecond)
	r.deploy("notes", "v2", 0)()
	for _, v := range stop() {
		if !v.ok {
			t.Error(v.answer)
		}
	}
}
