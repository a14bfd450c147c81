package servertest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// withAlice is a new cluster in which alice has stored her name.
func withAlice(t *testing.T, plan *api.BackupPlan) (b backedUp, diary string) {
	b = withPlan(t, plan, startCluster(t, 1)...)
	_, err := b.Client.Spawn(t.Context(), ref("alice"))
	noError(t, err)
	return b, b.diary(b.write(t, ref("alice")))
}

func (b backedUp) status() api.BackupStatus {
	b.Helper()
	p, err := b.Client.BackupPlan(b.Context())
	noError(b.T, err)
	return p.Status
}

func TestBackupTakeOverNeedsARestoreAndSparesTheOldBackups(t *testing.T) {
	t.Parallel()
	plan, alice := manualPlan(t), ref("alice")
	plan.Keep = "1d"
	old, _ := withAlice(t, plan)
	good := old.backUp(true)

	b, diary := withAlice(t, plan)
	noError(t, os.WriteFile(diary, []byte("x"), 0o600))
	takeOver := api.BackupRequest{TakeOver: true}
	b.refuses(api.CodeConflict, "--without-restore")(b.Client.CreateBackup(t.Context(), takeOver))
	unreadable := filepath.Join(plan.To, "backups", good.Time.Add(1e6).Format("20060102T150405.000Z"))
	noError(t, os.WriteFile(unreadable, []byte("x"), 0o600))
	b.refuses(api.CodeConflict, "--without-restore")(b.Client.CreateBackup(t.Context(), takeOver))
	noError(t, os.Remove(unreadable))

	takeOver.WithoutRestore = true
	_, err := b.Client.CreateBackup(t.Context(), takeOver)
	noError(t, err)
	b.backUp(true)
	for _, req := range []api.RestoreRequest{{Instance: &alice, DryRun: true}, {Force: true, DryRun: true}} {
		res, err := b.Client.Restore(t.Context(), req)
		if err != nil || len(res.Shrunk) != 1 || !res.Shrunk[0].EarlierAt.Equal(good.Time) {
			t.Errorf("got %+v, %v; want a warning that names the backup of %s", res, err, good.Time)
		}
	}
	b.restore(api.RestoreRequest{Instance: &alice, At: good.Time})
	b.read(t, alice, "app:alice")
	b.refuses(api.CodeNotFound, "no such instance")(b.Client.Restore(t.Context(), api.RestoreRequest{Instance: new(ref("alcie"))}))
}

func TestRestoreFromAMistypedPlaceFails(t *testing.T) {
	t.Parallel()
	b, plan := backedUp{T: t, Node: servertest.Start(t, servertest.Config{})}, manualPlan(t)
	plan.Schedule = "@hourly"
	for _, created := range []bool{true, false} {
		set, err := b.Client.PutBackupPlan(t.Context(), plan, nil)
		if err != nil || set.Status.Created != created || !set.Status.NextAt.IsZero() || b.unwell() {
			t.Fatalf("got %+v, %v; want created = %v, no backup due and no problem", set, err, created)
		}
	}
	b.refuses(api.CodeNotFound, "mounted")(b.Client.Restore(t.Context(), api.RestoreRequest{}))
	b.backUp(true)
	b.refuses(api.CodeNotFound, "mounted")(b.Client.Restore(t.Context(), api.RestoreRequest{}))
}

func TestRestoreOfADamagedBackupIsCalledOff(t *testing.T) {
	t.Parallel()
	b, diary, chunk := withLargeChunk(t)
	alice := ref("alice")
	noError(t, os.WriteFile(diary, []byte("later"), 0o600))
	noError(t, os.Truncate(chunk, 10))
	_, err := b.Client.Restore(t.Context(), api.RestoreRequest{Force: true})
	noError(t, err)
	pollStore(t, "the damage", func() bool { return slices.Contains(b.status().Stuck, alice) })
	b.backUp(false)
	b.refuses(api.CodeConflict, "app:alice")(nil, b.Client.DeleteBackupPlan(t.Context(), nil))

	repository, away := filepath.Join(chunk, "../../.."), filepath.Join(t.TempDir(), "away")
	noError(t, os.Rename(repository, away))
	pollStore(t, "a reason that tells the missing mount from damage", func() bool {
		i, err := b.Client.Instance(t.Context(), alice)
		return err == nil && strings.Contains(i.Observed.Reason, "no repository") && strings.Contains(i.Observed.Reason, "--cancel")
	})
	if res := b.restore(api.RestoreRequest{Instance: &alice, Cancel: true}); res.Instances != 1 || res.Lacking != nil {
		t.Errorf("got %+v", res)
	}
	b.read(t, alice, "later")
	b.refuses(api.CodeConflict, "does not wait")(b.Client.Restore(t.Context(), api.RestoreRequest{Instance: &alice, Cancel: true}))
	if s := b.status(); fmt.Sprint(s.Damaged, s.Stuck) != "[app:alice] []" || s.CancelledAt.IsZero() {
		t.Errorf("got %+v", s)
	}

	noError(t, os.Rename(away, repository))
	b.backUp(true)
	b.restore(api.RestoreRequest{Instance: &alice})
	b.read(t, alice, "later")
}
