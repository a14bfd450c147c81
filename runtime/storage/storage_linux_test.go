package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

var (
	one = api.Ref{Service: "app", ID: "one"}
	two = api.Ref{Service: "app", ID: "two"}
)

// fixture is a store on a file system of the test's choice.
type fixture struct {
	*Store
	t   testing.TB
	dir string
	log *bytes.Buffer
}

func open(t testing.TB, dir string) *fixture {
	t.Helper()
	var log bytes.Buffer
	s, err := Open(Config{DataDir: dir, Dir: filepath.Join(dir, ".ten"), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{s, t, dir, &log}
}

// eachMethod runs a test with every way to enforce a quota that works here.
func eachMethod(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Run("image", func(t *testing.T) { test(t, openImages(t)) })
	for _, fsType := range []string{"EXT4", "XFS"} {
		t.Run("project "+fsType, func(t *testing.T) {
			mount := os.Getenv("TEN_VM_" + fsType)
			if mount == "" {
				t.Skipf("TEN_VM_%s names no file system with project quotas", fsType)
			}
			dir, err := os.MkdirTemp(mount, "data")
			must(t, err)
			f := open(t, dir)
			t.Cleanup(func() { f.end() })
			if f.method != api.QuotaByProject {
				t.Fatalf("project quotas are not seen: %s, %s", f.method, f.lacks)
			}
			test(t, f)
		})
	}
}

func openImages(t testing.TB) *fixture {
	t.Helper()
	f := open(t, t.TempDir())
	t.Cleanup(f.end)
	if f.method != api.QuotaByImage {
		if f.method == "" {
			t.Skip(f.lacks)
		}
		f.method, f.projects.works = api.QuotaByImage, false // what the file system has is for other tests
		if err := f.probeImages(); err != nil {
			t.Skip(err)
		}
	}
	return f
}

// end leaves nothing mounted.
func (f *fixture) end() {
	if err := errors.Join(f.Unmount(), f.Close(), os.RemoveAll(f.dir)); err != nil {
		f.t.Error(err)
	}
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func bounded(quota api.Size) *api.Service { return &api.Service{Name: "app", StorageQuota: quota} }

func (f *fixture) prepare(ref api.Ref, quota api.Size) {
	f.t.Helper()
	must(f.t, f.Prepare(f.t.Context(), ref, bounded(quota)))
}

func (f *fixture) path(ref api.Ref, name ...string) string {
	return filepath.Join(append([]string{f.dir, Name(ref)}, name...)...)
}

// nobody is whom quotas bind also where root may exceed them.
const nobody = 65534

// fill writes to a file, as another user, until it is refused, and returns how much went in.
func (f *fixture) fill(path string) api.Size {
	f.t.Helper()
	must(f.t, os.Chown(filepath.Dir(path), nobody, nobody), os.Chmod(filepath.Dir(f.dir), 0o755), os.Chmod(f.dir, 0o711),
		os.Chmod(filepath.Dir(filepath.Dir(path)), 0o711))
	cmd := exec.Command("/bin/sh", "-c", `yes 0123456789abcdef >> "$0"`, path)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "No space left") && !strings.Contains(string(out), "quota exceeded") {
		f.t.Fatalf("filled with %v: %s", err, out)
	}
	fi, err := os.Stat(path)
	must(f.t, err)
	return api.Size(fi.Size())
}

// TestQuota: what fits is the quota, to a MiB; the neighbour does not notice; the counters
// know; it grows, and shrinks, and the data stay.
func TestQuota(t *testing.T) {
	eachMethod(t, func(t *testing.T, f *fixture) {
		const quota = 20 * api.MiB
		f.prepare(one, quota)
		f.prepare(two, quota)
		must(t, os.WriteFile(f.path(one, "mine"), []byte("mine"), 0o600), os.WriteFile(f.path(two, "f"), []byte("x"), 0o600))
		check := func(quota api.Size) {
			t.Helper()
			got := f.fill(f.path(one, "full"))
			if got < quota-api.MiB || got > quota+api.MiB {
				t.Errorf("%s fit into a quota of %s", got, quota)
			}
			u, err := f.Usage(t.Context(), one)
			if err != nil || u.Enforced != f.method || u.Used < got || u.Used > got+api.MiB {
				t.Errorf("used %+v of %s, %v", u, got, err)
			}
		}
		check(quota)
		must(t, os.WriteFile(f.path(two, "g"), make([]byte, api.MiB), 0o600))
		f.prepare(one, 45*api.MiB)
		check(45 * api.MiB)

		f.prepare(one, 5*api.MiB) // below what it stores
		if !strings.Contains(f.log.String(), "storage_quota is below what it stores") {
			t.Errorf("log: %s", f.log)
		}
		must(t, os.Remove(f.path(one, "full")))
		f.prepare(one, 5*api.MiB)
		check(5 * api.MiB)
		if b, err := os.ReadFile(f.path(one, "mine")); string(b) != "mine" {
			t.Errorf("its file has %q, %v", b, err)
		}
	})
}

// TestLaterQuota: data that were there before count, links are not followed, and what is
// unbounded again is a plain directory's.
func TestLaterQuota(t *testing.T) {
	eachMethod(t, func(t *testing.T, f *fixture) {
		outside := filepath.Join(f.dir, "outside")
		f.prepare(one, 0)
		must(t, os.Mkdir(outside, 0o700), os.WriteFile(filepath.Join(outside, "secret"), make([]byte, api.MiB), 0o600),
			os.MkdirAll(f.path(one, "a", "\xff"), 0o750), os.WriteFile(f.path(one, "a", "\xff", "f"), bytes.Repeat([]byte("x"), int(3*api.MiB)), 0o640),
			os.Link(f.path(one, "a", "\xff", "f"), f.path(one, "again")), os.Symlink(outside, f.path(one, "out")),
			syscall.Mkfifo(f.path(one, "fifo"), 0o600))
		f.prepare(one, 10*api.MiB)
		if u, err := f.Usage(t.Context(), one); err != nil || u.Used < 3*api.MiB || u.Used > 4*api.MiB {
			t.Errorf("used %+v, %v", u, err)
		}
		if got := f.fill(f.path(one, "full")); got < 6*api.MiB || got > 7*api.MiB+api.MiB/2 {
			t.Errorf("%s fit beside 3 MiB into 10", got)
		}
		must(t, os.Remove(f.path(one, "full")))
		f.prepare(one, 0)
		must(t, os.WriteFile(f.path(one, "large"), bytes.Repeat([]byte("x"), int(20*api.MiB)), 0o600))
		if u, err := f.Usage(t.Context(), one); err != nil || u.Enforced != "" || u.Used < 23*api.MiB {
			t.Errorf("unbounded: %+v, %v", u, err)
		}
		fi, err := os.Stat(f.path(one, "a", "\xff", "f"))
		if err != nil || fi.Mode() != 0o640 || fi.Sys().(*syscall.Stat_t).Nlink != 2 {
			t.Errorf("%v, %v", fi, err)
		}
	})
}

// TestMoves: a directory keeps its quota under another name, and one in its place has its own.
func TestMoves(t *testing.T) {
	eachMethod(t, func(t *testing.T, f *fixture) {
		f.prepare(one, 10*api.MiB)
		must(t, os.WriteFile(f.path(one, "old"), make([]byte, 2*api.MiB), 0o600))
		must(t, f.Rename("app/one", "app/one.outdated"))
		f.prepare(one, 10*api.MiB)
		if _, err := os.Stat(f.path(one, "old")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the old data are in the new directory: %v", err)
		}
		if got := f.fill(f.path(one, "full")); got < 9*api.MiB {
			t.Errorf("%s fit: it shares the quota of the old one", got)
		}
		must(t, f.Remove("app/one"), f.Remove("app/one"))
		must(t, f.Rename("app/one.outdated", "app/one"))
		root, err := f.OpenData(t.Context(), one)
		must(t, err)
		defer root.Close()
		if fi, err := root.Stat("old"); err != nil || fi.Size() != int64(2*api.MiB) {
			t.Errorf("the old data: %v, %v", fi, err)
		}
	})
}

// TestBoot: after the machine was started again, images are found and what is in them.
func TestBoot(t *testing.T) {
	f := openImages(t)
	f.prepare(one, 10*api.MiB)
	must(t, os.WriteFile(f.path(one, "f"), []byte("data"), 0o600))
	must(t, f.Unmount())
	if _, err := os.Stat(f.path(one, "f")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("still mounted: %v", err)
	}
	if u, err := f.Usage(t.Context(), one); err != nil || u.Used == 0 {
		t.Errorf("unmounted: %+v, %v", u, err)
	}
	next := open(t, f.dir)
	defer next.Close()
	next.prepare(one, 10*api.MiB)
	if b, err := os.ReadFile(f.path(one, "f")); string(b) != "data" {
		t.Errorf("read %q, %v", b, err)
	}
}

// TestCopyInterrupted: a ten that is killed while it copies data leaves the old ones.
func TestCopyInterrupted(t *testing.T) {
	eachMethod(t, func(t *testing.T, f *fixture) {
		f.prepare(one, 10*api.MiB)
		must(t, os.WriteFile(f.path(one, "f"), []byte("old"), 0o600))
		killed := errors.New("killed")
		err := f.replace(t.Context(), Name(one), 10*api.MiB, func(to *os.Root) error {
			return errors.Join(to.WriteFile("f", []byte("new"), 0o600), killed)
		})
		if b, _ := os.ReadFile(f.path(one, "f")); !errors.Is(err, killed) || string(b) != "old" {
			t.Errorf("%v, left %q", err, b)
		}
		// This one could not even clean up.
		must(t, f.enforce(t.Context(), Name(one)+newSuffix, 10*api.MiB, true), os.WriteFile(f.path(one)+newSuffix+"/f", nil, 0o600))
		must(t, f.replace(t.Context(), Name(one), 10*api.MiB, func(to *os.Root) error { return to.WriteFile("f", []byte("new"), 0o600) }))
		entries, err := os.ReadDir(filepath.Dir(f.path(one)))
		if b, _ := os.ReadFile(f.path(one, "f")); string(b) != "new" || len(entries) != 1 {
			t.Errorf("%q, %v, %v", b, entries, err)
		}
		if got := f.fill(f.path(one, "full")); got > 11*api.MiB {
			t.Errorf("%s fit", got)
		}
	})
}

// TestUnsupported names what is missing, and what works.
func TestUnsupported(t *testing.T) {
	f := open(t, t.TempDir())
	defer f.Close()
	f.method, f.lacks, f.projects.works = "", "there is no way", false
	err := f.Prepare(t.Context(), one, bounded(api.MiB))
	if !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "there is no way; storage_quota_soft = true") {
		t.Errorf("Prepare = %v", err)
	}
	if f.Lacks()["storage_quota"] != "there is no way" {
		t.Errorf("Lacks = %v", f.Lacks())
	}
	soft := bounded(api.MiB)
	soft.StorageQuotaSoft = true
	must(t, f.Prepare(t.Context(), one, soft), os.WriteFile(f.path(one, "f"), make([]byte, 2*api.MiB), 0o600))
}

// TestHostileDirectory: what a program may have put in the place of its directory is not used.
func TestHostileDirectory(t *testing.T) {
	f := open(t, t.TempDir())
	defer f.Close()
	f.prepare(two, 0)
	must(t, os.WriteFile(f.path(two, "f"), make([]byte, 1000), 0o600), os.Symlink("two", f.path(one)))
	if u, err := f.Usage(t.Context(), one); err == nil || u.Used != 0 {
		t.Errorf("Usage = %+v, %v", u, err)
	}
	if root, err := f.OpenData(t.Context(), one); err == nil {
		root.Close()
		t.Error("a link was followed")
	}
	must(t, f.Remove(Name(one)))
	if _, err := os.Stat(f.path(two, "f")); err != nil {
		t.Errorf("Remove followed a link: %v", err)
	}
}

func TestUsageWalk(t *testing.T) {
	f := open(t, t.TempDir())
	defer f.Close()
	must(t, os.MkdirAll(f.path(one, "deep"), 0o700))
	for range 20 { // until no path leads to its end
		must(t, os.Mkdir(f.path(one, "next"), 0o700), os.Rename(f.path(one, "deep"), f.path(one, "next", strings.Repeat("x", 255))),
			os.Rename(f.path(one, "next"), f.path(one, "deep")))
	}
	outside := t.TempDir()
	for path, size := range map[string]int{f.path(one, "a"): 100, f.path(one, "sub \xff", "b"): 11, outside + "/secret": 1 << 20, f.path(two, "c"): 1 << 20} {
		must(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, make([]byte, size), 0o600))
	}
	for name, target := range map[string]string{"out": outside, "file": outside + "/secret", "up": "../two", "loop": "."} {
		must(t, os.Symlink(target, f.path(one, name)))
	}
	if u, err := f.Usage(t.Context(), one); err != nil || u.Used != 111 || u.Path != f.path(one) {
		t.Errorf("got %+v, %v; want 111 bytes in %s", u, err, f.path(one))
	}
	if u, err := f.Usage(t.Context(), api.Ref{Service: "app", ID: "none"}); err != nil || u.Used != 0 {
		t.Errorf("an instance that never ran: %+v, %v", u, err)
	}
	must(t, os.Mkdir(filepath.Join(f.dir, "\xff"), 0o700))
	gone := func(api.Ref) (string, bool) { return "gone", false }
	if found, err := f.Leftovers(t.Context(), gone); err != nil || len(found) != 2 || found[0].Size == 0 {
		t.Errorf("once they are gone: %+v, %v", found, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Usage(ctx, one); !errors.Is(err, context.Canceled) {
		t.Errorf("client gone: %v", err)
	}
}

// TestUsageOfMany: what many instances use is read from the counters of their quotas.
func TestUsageOfMany(t *testing.T) {
	count := 10_000
	if testing.Short() {
		count = 300
	}
	mount := os.Getenv("TEN_VM_EXT4")
	if mount == "" {
		t.Skip("TEN_VM_EXT4 names no file system with project quotas")
	}
	dir, err := os.MkdirTemp(mount, "data")
	must(t, err)
	f := open(t, dir)
	t.Cleanup(f.end)
	ref := func(n int) api.Ref { return api.Ref{Service: "app", ID: fmt.Sprint(n)} }
	for n := range count {
		f.prepare(ref(n), 10*api.MiB)
	}
	begun := time.Now()
	for n := range count {
		if u, err := f.Usage(t.Context(), ref(n)); err != nil || u.Enforced != api.QuotaByProject {
			t.Fatalf("%d: %+v, %v", n, u, err)
		}
	}
	took := time.Since(begun)
	begun = time.Now() // tells a slow machine from slow code
	for n := range count {
		d, err := os.Open(filepath.Join(dir, Name(ref(n))))
		must(t, errors.Join(err, d.Close()))
	}
	t.Logf("usage of %d instances read in %s; their directories opened in %s", count,
		took.Round(time.Millisecond), time.Since(begun).Round(time.Millisecond))
}

func BenchmarkUsage(b *testing.B) {
	f := openImages(b)
	if dir := os.Getenv("TEN_VM_EXT4"); dir != "" {
		f = open(b, dir)
		b.Cleanup(func() { _, _ = f.Remove(Name(one)), f.Close() })
	}
	f.prepare(one, 10*api.MiB)
	for b.Loop() {
		if u, err := f.Usage(b.Context(), one); err != nil || u.Enforced == "" {
			b.Fatal(u, err)
		}
	}
}

// TestNoLoopLeft: what is removed takes its loop device with it.
func TestNoLoopLeft(t *testing.T) {
	f := openImages(t)
	f.prepare(one, 10*api.MiB)
	d, err := f.look(Name(one))
	must(t, err)
	d.close()
	device := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(d.dev), unix.Minor(d.dev))
	if backingFile(device) != d.image || !d.mounted {
		t.Fatalf("%s has %q, want %q", device, backingFile(device), d.image)
	}
	must(t, f.Remove(Name(one)))
	// Another process may have the device open for a moment, in its search for a free one.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if within.Poll(ctx, func() (bool, error) { return backingFile(device) != d.image, nil }) != nil {
		t.Error("the loop device is left")
	}
	if left, _ := filepath.Glob(f.imagePath("*")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// BenchmarkPrepare is what a wake pays for its data directory.
func BenchmarkPrepare(b *testing.B) {
	for name, quota := range map[string]api.Size{"plain": 0, "image": 10 * api.MiB} {
		b.Run(name, func(b *testing.B) {
			f := openImages(b)
			for b.Loop() {
				f.prepare(one, quota)
			}
		})
	}
}
