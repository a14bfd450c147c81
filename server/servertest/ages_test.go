package servertest_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func TestStorageListHasTheBackups(t *testing.T) {
	t.Parallel()
	nodes, plan := storeCluster(t, servertest.Config{TOML: app("", "")}, servertest.Config{TOML: noVote}), manualPlan(t)
	b := withPlan(t, plan, nodes[0])
	_, err := b.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "alice", Pin: nodes[1].ID}, nil)
	noError(t, err)
	cluster(nodes).write(t, ref("alice"))
	alice := func(unmeasured bool) *api.StorageBackup {
		t.Helper()
		all, err := b.Client.Storages(t.Context())
		if err != nil || len(all) != 1 || all[0].Backup == nil || unmeasured && !all[0].Unmeasured {
			t.Fatalf("got %+v, %v", all, err)
		}
		return all[0].Backup
	}
	if got := alice(false); *got != (api.StorageBackup{}) {
		t.Errorf("before the first backup: got %+v", got)
	}
	made := b.backUp(true)
	nodes[1].Stop()
	if got := alice(true); !got.TakenAt.Equal(made.Time) {
		t.Errorf("without its server: got %+v, want %s", got, made.Time)
	}
	catalogues, _ := filepath.Glob(plan.To + "/backups/*")
	noError(t, os.Truncate(catalogues[0], 10))
	if got := alice(true); got.Problem == "" || !got.TakenAt.IsZero() {
		t.Errorf("with a damaged catalogue: got %+v", got)
	}
}
