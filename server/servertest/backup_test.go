package servertest_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// backedUp is a cluster with a plan of backups. It calls the API of its last node.
type backedUp struct {
	*testing.T
	cluster
	*servertest.Node
}

func manualPlan(t *testing.T) *api.BackupPlan {
	key, err := backup.NewKey()
	noError(t, err)
	return &api.BackupPlan{To: t.TempDir(), Schedule: api.BackupManual, Keep: "100", Secrets: api.BackupSecrets{Key: key}}
}

func withPlan(t *testing.T, plan *api.BackupPlan, nodes ...*servertest.Node) backedUp {
	t.Helper()
	b := backedUp{t, nodes, nodes[len(nodes)-1]}
	set, err := b.Client.PutBackupPlan(t.Context(), plan, new(uint64))
	if err != nil || set.Secrets != (api.BackupSecrets{}) {
		t.Fatalf("got %+v, %v; want a plan without secrets", set, err)
	}
	return b
}

func (b backedUp) backUp(complete bool) *api.Backup {
	b.Helper()
	made, err := b.Client.CreateBackup(b.Context(), api.BackupRequest{})
	if err != nil || made.Complete != complete || (made.Problem == "") != complete {
		b.Fatalf("got %+v, %v; want complete = %v", made, err, complete)
	}
	return made
}

func (b backedUp) restore(req api.RestoreRequest) *api.RestoreResult {
	b.Helper()
	res, err := b.Client.Restore(b.Context(), req)
	noError(b.T, err)
	pollStore(b.T, "the restore", func() bool {
		p, err := b.Client.BackupPlan(b.Context())
		return err == nil && p.Status.Restoring == 0
	})
	return res
}

func (b backedUp) refuses(code api.Code, words string) func(any, error) {
	return func(_ any, err error) {
		b.Helper()
		if err == nil || api.CodeOf(err) != code || !strings.Contains(err.Error(), words) {
			b.Fatalf("got %v (%s), want %s with %q", err, api.CodeOf(err), code, words)
		}
	}
}

func (b backedUp) unwell() bool {
	s, err := b.Client.Cluster(b.Context())
	noError(b.T, err)
	return slices.ContainsFunc(s.StoreProblems, func(h api.Health) bool { return h.About == "backup" })
}

func TestBackupOutlivesTheCluster(t *testing.T) {
	d, plan, alice := startDeploys(t, 2, 0, "alice", "bob"), manualPlan(t), ref("alice")
	b := withPlan(t, plan, d.nodes...)
	diary := b.diary(b.write(t, alice))
	b.write(t, ref("bob"))
	first := b.backUp(true)
	if again := b.backUp(true); first.Instances != 2 || len(first.Checked) != 2 || first.Sent == 0 || again.Sent != 0 {
		t.Errorf("got %+v, then %+v", first, again)
	}
	noError(t, os.WriteFile(diary, []byte("later"), 0o600))
	b.backUp(true)
	if files := append(filesWith(t, b.DataDir+"/.ten/raft", plan.Secrets.Key), filesWith(t, plan.To, "app:alice")...); len(files) > 0 {
		t.Errorf("%v are not encrypted", files)
	}

	b.restore(api.RestoreRequest{Instance: &alice, At: first.Time})
	b.read(t, alice, "app:alice")
	if aside, err := os.ReadFile(filepath.Dir(diary) + ".outdated/diary"); string(aside) != "later" {
		t.Errorf("set aside: %q, %v", aside, err)
	}
	b.refuses(api.CodeNotFound, "ten backup ls")(b.Client.Restore(t.Context(), api.RestoreRequest{Instance: &alice, At: first.Time.Add(-1)}))
	b.refuses(api.CodeConflict, "--force")(b.Client.Restore(t.Context(), api.RestoreRequest{}))

	b = withPlan(t, plan, servertest.Start(t, servertest.Config{Machine: machine(t, fromBundle)}))
	b.refuses(api.CodeConflict, "--take-over")(b.Client.CreateBackup(t.Context(), api.BackupRequest{}))
	b.refuses(api.CodeConflict, "'ten restore' first")(b.Client.CreateBackup(t.Context(), api.BackupRequest{TakeOver: true}))
	b.restore(api.RestoreRequest{})
	b.read(t, alice, "later")
	b.read(t, ref("bob"), "app:bob")
	b.Want("alice.app.localhost", "/", "v1")
	if _, err := b.Client.CreateBackup(t.Context(), api.BackupRequest{TakeOver: true}); err != nil || b.unwell() {
		t.Errorf("after the take-over: %v, or the backups are not well", err)
	}
	b.restore(api.RestoreRequest{At: first.Time, Force: true})
	b.read(t, alice, "app:alice")
}

func TestBackupWithoutAServerIsIncomplete(t *testing.T) {
	t.Parallel()
	nodes, plan := storeCluster(t, servertest.Config{TOML: app("", "")}, servertest.Config{TOML: noVote}), manualPlan(t)
	b := withPlan(t, plan, nodes[0])
	add := func(id string) {
		_, err := b.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id, Pin: nodes[1].ID}, nil)
		noError(t, err)
		cluster(nodes).write(t, ref(id))
	}
	add("old")
	first := b.backUp(true)
	add("new")
	nodes[1].Stop() // n1 has answered add from the state, so it knows of the data
	if made := b.backUp(false); !strings.Contains(made.Problem, "n2") || !b.unwell() {
		t.Errorf("got %q, want a problem that names n2, also in the health", made.Problem)
	}
	if list, err := b.Client.Backups(t.Context(), ""); err != nil || fmt.Sprint(list[1].Missing) != "[app:new app:old]" {
		t.Errorf("got %v, %v; want the names that the newest backup lacks", list, err)
	}
	all, err := b.Client.Storages(t.Context())
	if err != nil || len(all) != 2 {
		t.Fatalf("got %v, %v; want the instances of the stopped server", all, err)
	}
	for n, want := range []api.StorageBackup{{}, {TakenAt: first.Time}} { // new, old
		if got := all[n].Backup; !all[n].Unmeasured || got == nil || !got.TakenAt.Equal(want.TakenAt) {
			t.Errorf("got %+v with %+v, want %+v", all[n], got, want)
		}
	}

	b = withPlan(t, plan, servertest.Start(t, servertest.Config{}))
	if res := b.restore(api.RestoreRequest{}); fmt.Sprint(res.Older, res.Lacking) != "[app:old] [app:new]" {
		t.Errorf("got %+v", res)
	}
	b.read(t, ref("old"), "app:old")
	b.Wait(ref("new"), api.StateStopped)
}

func TestBackupNoticesDamageAndHealsIt(t *testing.T) {
	t.Parallel()
	plan, alice := manualPlan(t), ref("alice")
	b := withPlan(t, plan, startCluster(t, 1)...)
	_, err := b.Client.Spawn(t.Context(), alice)
	noError(t, err)
	before := b.write(t, alice)
	b.backUp(true)
	files, _ := filepath.Glob(filepath.Join(plan.To, "chunks/*/*"))
	for _, f := range files {
		noError(t, os.Truncate(f, 10))
	}
	b.refuses(api.CodeFailed, "nothing was changed")(b.Client.Restore(t.Context(), api.RestoreRequest{Instance: &alice}))
	if b.read(t, alice, "app:alice").Generation != before.Generation {
		t.Error("the refused restore has touched the instance")
	}
	if !b.unwell() {
		t.Error("the health does not tell of the damage")
	}
	if b.backUp(true); b.unwell() {
		t.Error("the health still tells of the damage")
	}
	b.restore(api.RestoreRequest{Instance: &alice})
	b.read(t, alice, "app:alice")
}

func TestBackupByTheFileSurvivesARotation(t *testing.T) {
	t.Parallel()
	plan, keyFile := manualPlan(t), filepath.Join(t.TempDir(), "key")
	noError(t, os.WriteFile(keyFile, []byte("# as age-keygen writes it\n"+plan.Secrets.Key+"\n"), 0o600))
	b := backedUp{T: t, Node: servertest.Start(t, servertest.Config{TOML: fmt.Sprintf("%s\n[backup]\nto = %q\nkey_file = %q", app("", `"a"`), plan.To, keyFile)})}
	var set *api.BackupPlan
	pollStore(t, "the first backup", func() bool {
		set, _ = b.Client.BackupPlan(t.Context())
		return set != nil && !set.Status.CompleteAt.IsZero()
	})
	rotate(t, b.Node)
	b.backUp(true)
	b.refuses(api.CodeStaleRevision, "revision")(b.Client.PutBackupPlan(t.Context(), plan, new(set.Revision+1)))
	b.refuses(api.CodeInvalid, "outside")(b.Client.PutBackupPlan(t.Context(), &api.BackupPlan{To: b.DataDir + "/b"}, nil))
	link := filepath.Join(t.TempDir(), "link")
	noError(t, os.Symlink(b.DataDir, link))
	b.refuses(api.CodeInvalid, "outside")(b.Client.PutBackupPlan(t.Context(), &api.BackupPlan{To: link + "/b/c"}, nil))
	b.refuses(api.CodeInvalid, "schedule")(b.Client.PutBackupPlan(t.Context(), &api.BackupPlan{To: plan.To, Schedule: "often"}, nil))
	noError(t, os.Rename(plan.To, filepath.Join(t.TempDir(), "away"))) // as if it were not mounted
	b.refuses(api.CodeFailed, "no repository")(b.Client.Backups(t.Context(), ""))
	b.refuses(api.CodeFailed, "ten backup off")(b.Client.PutBackupPlan(t.Context(), plan, nil))
	noError(t, b.Client.DeleteBackupPlan(t.Context(), &set.Revision))
	b.refuses(api.CodeNotFound, "ten backup set")(b.Client.CreateBackup(t.Context(), api.BackupRequest{}))
}

// withLargeChunk backs up an instance with data that don't shrink. It returns the file of their chunk.
func withLargeChunk(t *testing.T) (b backedUp, diary, chunk string) {
	plan, noise := manualPlan(t), make([]byte, 256<<10)
	b = withPlan(t, plan, startCluster(t, 1)...)
	own := &api.Settings{Env: map[string]string{"KEY": "hush-hush"}, SecretEnv: []string{"KEY"}}
	_, err := b.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "alice", Settings: own}, nil)
	noError(t, err)
	diary = b.diary(b.write(t, ref("alice")))
	_, _ = rand.Read(noise)
	noError(t, os.WriteFile(diary+".noise", noise, 0o600))
	b.backUp(true)
	files, _ := filepath.Glob(filepath.Join(plan.To, "chunks/*/*"))
	return b, diary, files[slices.IndexFunc(files, func(f string) bool {
		info, err := os.Stat(f)
		return err == nil && info.Size() > int64(len(noise))
	})]
}

func TestBackupBuildsOnTheLastCatalogue(t *testing.T) {
	t.Parallel()
	b, diary, chunk := withLargeChunk(t)
	noError(t, os.WriteFile(diary, []byte("later"), 0o600))
	b.backUp(true)
	catalogues, _ := filepath.Glob(filepath.Join(chunk, "../../../backups/*"))
	noError(t, os.Remove(catalogues[1])) // as if that backup had been interrupted
	if made := b.backUp(true); made.Sent > 100<<10 {
		t.Errorf("sent %d bytes, want only the change", made.Sent)
	}
	noError(t, os.Truncate(catalogues[0], 10))
	if list, err := b.Client.Backups(t.Context(), "app:alice"); len(list) != 1 {
		t.Errorf("beside a damaged catalogue: got %v, %v", list, err)
	}
}

func TestBackupWithADamagedChunk(t *testing.T) {
	t.Parallel()
	b, _, chunk := withLargeChunk(t)
	content, err := os.ReadFile(chunk)
	noError(t, err)
	noError(t, os.Remove(chunk))
	res, err := b.Client.Restore(t.Context(), api.RestoreRequest{Force: true, DryRun: true})
	if err != nil || fmt.Sprint(res.Instances, res.Lacking) != "0 [app:alice]" {
		t.Fatalf("got %+v, %v", res, err)
	}
	b.backUp(true)
	content[len(content)/2]++
	noError(t, os.WriteFile(chunk, content, 0o600))
	b.backUp(false)
	b.backUp(true)
}

func TestBackupBringsARemovedInstanceBack(t *testing.T) {
	t.Parallel()
	b, diary, _ := withLargeChunk(t)
	alice := ref("alice")
	noError(t, os.WriteFile(diary, []byte("later"), 0o600))
	noError(t, b.Client.DeleteInstance(t.Context(), alice, nil))
	b.restore(api.RestoreRequest{Instance: &alice})
	if s := b.read(t, alice, "app:alice").Settings; s == nil || !slices.Equal(s.SecretEnv, []string{"KEY"}) {
		t.Errorf("got the settings %+v", s)
	}
	if files := filesWith(t, b.DataDir+"/.ten/raft", "hush-hush"); len(files) > 0 {
		t.Errorf("%v have the secret", files)
	}
}
