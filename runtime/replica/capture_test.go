package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

func tomorrow() time.Time { return time.Now().Add(24 * time.Hour) }

func TestOnlyChangesAreSent(t *testing.T) {
	r, h, root := seeded(1), newHolder(t), newRoot(t)
	check(t, writeAt(root, "db", noise(r, 3<<20), 0))
	first := h.capture(root, CaptureOptions{})
	for _, page := range r.Perm(768)[:25] {
		check(t, writeAt(root, "db", noise(r, 100), page*pageSize))
	}
	if p := h.capture(root, CaptureOptions{Still: stillAnyway}); h.sent > 26*pageSize || len(p.Needs(first)) != 1 {
		t.Errorf("25 pages took %d bytes, and a patch needs %d chunks", h.sent, len(p.Needs(first)))
	}
	check(t, root.Rename("db", "db.1"))
	if h.capture(root, CaptureOptions{}); h.sent > pageSize {
		t.Errorf("a rename took %d bytes", h.sent)
	}
}

func TestMostOfALargeManifestOutlivesAChange(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	for i := range 1000 {
		check(t, root.WriteFile(fmt.Sprintf("%0200d", i), fmt.Append(nil, i), 0o600))
	}
	before := h.capture(root, CaptureOptions{}).Chunks()
	check(t, root.Remove(fmt.Sprintf("%0200d", 3)))
	p := h.capture(root, CaptureOptions{})
	fresh := slices.DeleteFunc(p.Chunks(), func(id chunks.ID) bool { return slices.Contains(before, id) })
	if len(p.manifest) < 5 || len(fresh) > 3 {
		t.Errorf("%d of %d parts are new", len(fresh), len(p.manifest))
	}
	wantSame(t, h.restore(p), root)
}

func TestGarbageIsBounded(t *testing.T) {
	r, h, root := seeded(1), newHolder(t), newRoot(t)
	var p *Picture
	for i := range 30 { // each pack keeps one small file that never changes
		check(t, writeAt(root, "hot", noise(r, 200<<10), 0), writeAt(root, fmt.Sprint(i), noise(r, 100), 0))
		p = h.capture(root, CaptureOptions{})
		var stored int64
		for in := range used(p.entries) {
			stored += in.size
		}
		if stored > maxCost*p.Size+spareCost {
			t.Fatalf("round %d: %d bytes are stored for %d", i, stored, p.Size)
		}
	}
	wantSame(t, h.restore(p), root)
}

func TestNothingIsSentWhileStill(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	p := h.capture(root, CaptureOptions{Still: func(ctx context.Context, f func(context.Context) error) error {
		check(t, writeAt(root, "db", noise(seeded(1), 2*spoolMemory+5), 0), f(ctx))
		if h.sent > 0 {
			t.Errorf("%d bytes were sent", h.sent)
		}
		return nil
	}})
	wantSame(t, h.restore(p), root)
	if left, _ := os.ReadDir(filepath.Dir(h.base)); len(left) != 1 {
		t.Errorf("the spool has left %v", left)
	}
}

func TestErrorsEndTheWork(t *testing.T) {
	h, root, fault := newHolder(t), newRoot(t), fs.ErrNotExist // a pass must not take it for a removed file
	check(t, writeAt(root, "db", noise(seeded(1), roomEvery), 0))
	p, full := h.capture(root, CaptureOptions{}), func() error { return fault }
	capture := func(to Sink, o CaptureOptions) error {
		_, err := captureAt(t.Context(), root, to, o, func() time.Time { return time.Unix(0, 0) })
		return err
	}
	lost := SourceFunc(func(context.Context, chunks.ID) ([]byte, error) { return nil, fault })
	for name, err := range map[string]error{
		"sink":  capture(SinkFunc(func(context.Context, chunks.Chunk) error { return fault }), CaptureOptions{Ahead: true}),
		"spool": capture(h, CaptureOptions{Still: stillAnyway, Room: full}),
		"thaw": capture(h, CaptureOptions{Still: func(ctx context.Context, f func(context.Context) error) error {
			return errors.Join(f(ctx), fault)
		}}),
		"source": Restore(t.Context(), p, lost, newRoot(t), RestoreOptions{}),
		"room":   Restore(t.Context(), p, h, newRoot(t), RestoreOptions{Room: full}),
	} {
		if !errors.Is(err, fault) {
			t.Errorf("%s: %v", name, err)
		}
	}
	grow := SinkFunc(func(context.Context, chunks.Chunk) error { return writeAt(root, "db", []byte{1}, roomEvery) })
	if err := capture(grow, CaptureOptions{}); !errors.Is(err, ErrChanged) {
		t.Errorf("a write to data at rest: %v", err)
	}
}

// awaitTick returns once a change gets a later time than all changes so far.
func awaitTick(t *testing.T) {
	root, first := newRoot(t), time.Time{}
	for now := time.Now(); !first.After(now); {
		check(t, root.WriteFile("clock", []byte{1}, 0o600))
		info, err := root.Stat("clock")
		check(t, err)
		first = info.ModTime()
	}
}

func TestQuietWritesAreSeen(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	h.now = tomorrow
	check(t, writeAt(root, "mapped", []byte("a"), 0), writeAt(root, "dated", []byte("a"), 0))
	f, err := root.OpenFile("mapped", os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, err)
	defer func() { check(t, unix.Munmap(mapped)) }()
	write := func() {
		mapped[0]++
		check(t, writeAt(root, "dated", mapped, 0), root.Chtimes("dated", time.Unix(1, 0), time.Unix(1, 0)))
		awaitTick(t)
	}
	for range 2 {
		write()
		wantSame(t, h.restore(h.capture(root, CaptureOptions{Still: func(ctx context.Context, f func(context.Context) error) error {
			write()
			return f(ctx)
		}})), root)
	}
}

func TestAnUnchangedTreeIsNotRead(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	h.now = tomorrow
	f, err := root.Create("db")
	check(t, err)
	defer f.Close()
	if !settle(f, absent) {
		t.Skip("skipped: the stamps of this file system are not trusted")
	}
	h.capture(root, CaptureOptions{})
	base := LoadBase(h.base)
	if p, err := Capture(t.Context(), root, h, CaptureOptions{Base: base, Still: stillAnyway}); err != nil || p != base {
		t.Errorf("the result is not the base: %v", err)
	}
}

func TestADamagedBaseIsNone(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	check(t, writeAt(root, "db", []byte("a"), 0))
	h.capture(root, CaptureOptions{})
	good, err := os.ReadFile(h.base)
	check(t, err)
	for i := range good {
		flipped := slices.Clone(good)
		flipped[i] ^= 1
		for _, bad := range [][]byte{good[:i], flipped} {
			if check(t, overwrite(h.base, bad)); LoadBase(h.base) != nil {
				t.Fatalf("damage at byte %d was not noticed", i)
			}
		}
	}
}

func TestUnusualFiles(t *testing.T) {
	h, root := newHolder(t), newRoot(t)
	check(t, writeAt(root, "sparse", []byte("a"), 1<<40), root.Chmod("sparse", 0o500|fs.ModeSetuid),
		syscall.Mkfifo(filepath.Join(root.Name(), "fifo"), 0o600), root.Symlink(t.TempDir(), "out"))
	p := h.capture(root, CaptureOptions{})
	info, err := h.restore(p).Stat("sparse")
	check(t, err)
	if p.Size != 1 || p.Files != 2 || info.Size() != 1<<40+1 || info.Mode() != 0o500 {
		t.Errorf("%d bytes in %d files; sparse has %d bytes and mode %s", p.Size, p.Files, info.Size(), info.Mode())
	}
}

func TestACopyAheadSurvivesAnyChange(t *testing.T) {
	h, root, patched := newHolder(t), newRoot(t), newRoot(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 500 {
			mutate(seeded(i), root)
		}
	}()
	defer func() { <-done }()
	var earlier *Picture
	for ahead := true; ahead; {
		select {
		case <-done:
			ahead = false
		default:
		}
		p := h.capture(root, CaptureOptions{Ahead: ahead})
		check(t, Restore(t.Context(), p, h, patched, RestoreOptions{Earlier: earlier}))
		earlier = p
	}
	wantSame(t, patched, root)
}

func TestLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begin := NewLimit(chunks.MaxSize), time.Now()
		for range 4 {
			check(t, l.wait(t.Context(), chunks.MaxSize))
		}
		if took := time.Since(begin); took != 3*time.Second {
			t.Errorf("it took %s", took)
		}
	})
}

func TestDiff(t *testing.T) {
	a, b := newRoot(t), newRoot(t)
	check(t,
		writeAt(a, "same", []byte{1}, 2*pageSize), writeAt(b, "same", append(make([]byte, 2*pageSize), 1), 0),
		writeAt(a, "db", []byte{1}, 1<<40), writeAt(b, "db", []byte{2}, 1<<40),
		a.Symlink("x", "link"), b.Symlink("y", "link"), a.Mkdir("new", 0o700), writeAt(b, "\xff\n", nil, 0))
	present, errA := List(t.Context(), a)
	leftover, errB := List(t.Context(), b)
	check(t, errA, errB)
	var got []string
	for _, d := range Diff(present, leftover) {
		got = append(got, fmt.Sprintf("%s %t %t", d.Path, d.Present != nil, d.Leftover != nil))
	}
	if got, want := strings.Join(got, ", "), `"\xff\n" false true, db true true, link true true, new true false`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
