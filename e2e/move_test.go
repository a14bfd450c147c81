package e2e

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestMigrate moves an instance by hand and by a drain, while a visitor asks for it. The program changes
// a hundredth of its file as it stops, so no copy ahead has those pages. TEN_MOVE_MIB sets the file's size.
func TestMigrate(t *testing.T) {
	testMigrate(t, "")
}

func TestMigrateWithinAQuota(t *testing.T) {
	if !long() || os.Geteuid() != 0 {
		t.Skip("skipped: it mounts file systems; make e2e runs it as root")
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skipf("skipped: %v", err)
	}
	need(t, "mkfs.ext4")
	testMigrate(t, "storage_quota_mb = 2048")
}

func testMigrate(t *testing.T, keys string) {
	t.Parallel()
	mib, _ := strconv.Atoi(os.Getenv("TEN_MOVE_MIB"))
	f := startFleet(t, 2, appConfig("isolation = \"process\"\n"+keys, `APP_SCATTER = "{data_dir}/db"`))
	one, two := f.nodes[0], f.nodes[1]
	for _, s := range f.nodes {
		defer syscall.Unmount(filepath.Join(s.dataDir, "app/alice"), syscall.MNT_DETACH) //nolint:errcheck // there may be no image
	}
	f.on(one, "app:alice")
	one.want("alice.app.localhost", "/note?text=orders", "orders\n")
	db := func(s *ten) string { return filepath.Join(s.dataDir, "app/alice/db") }
	file, err := os.Create(db(one))
	if err == nil {
		_, err = io.CopyN(file, rand.NewChaCha8([32]byte{}), int64(max(mib, 9))<<20)
	}
	if err != nil || file.Close() != nil {
		t.Fatal(err)
	}
	until(t, patience, func() error {
		if one.instances()["app:alice"].Observed.NoData || two.instances()["app:alice"].Observed.NoData {
			return fmt.Errorf("the cluster does not know of the data")
		}
		return nil
	})
	for i, command := range []string{"migrate app:alice --to n2", "node drain n2"} {
		began, before := time.Now(), sumOfFile(t, db(f.nodes[i]))
		held := one.longestWait("alice", "orders", func() {
			two.run(strings.Fields(command)...)
			to := fmt.Sprint("n", 2-i) // a move to where it is only waits for its arrival
			if out := one.run("migrate", "app:alice", "--to", to); out != "app:alice is running on "+to+"\n" {
				t.Errorf("after ten %s: %q", command, out)
			}
		})
		var fetched string
		until(t, patience, func() error {
			if fetched = afterStop.FindString(f.nodes[1-i].logs.String()); fetched == "" {
				return fmt.Errorf("ten %s has copied nothing ahead", command)
			}
			return nil
		})
		t.Logf("ten %s: took %v, held a request for %v, %s", command, time.Since(began), held, fetched)
		if now := sumOfFile(t, db(one)); now == before || now != sumOfFile(t, db(two)) {
			t.Errorf("ten %s: the last changes have not arrived", command)
		}
	}
	if _, stderr, code := one.exec("migrate", "app:alice"); code == 0 || !strings.Contains(stderr, "no other node") {
		t.Errorf("a move to nowhere: exit %d, %s", code, stderr)
	}
}

var afterStop = regexp.MustCompile(`bytes_after_stop\D+\d+`)

// longestWait asks for an instance's note while work goes on. Every request must be answered.
func (s *ten) longestWait(id, note string, work func()) (longest time.Duration) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan time.Duration)
	go func() {
		var most time.Duration
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			began := time.Now()
			if err := s.note(id, note); err != nil {
				s.t.Error(err)
			}
			most = max(most, time.Since(began))
		}
		done <- most
	}()
	defer func() { cancel(); longest = <-done }()
	work()
	return 0
}

func sumOfFile(t *testing.T, name string) string {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		t.Fatal(err)
	}
	return string(sum.Sum(nil))
}
