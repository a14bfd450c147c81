package chunks

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tenement-fleet/tenement/api"
)

func random(size int) Chunk {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return Pack(b)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStore(t testing.TB, with ...Chunk) (*Store, *time.Time) {
	now := time.Now()
	s := New(filepath.Join(t.TempDir(), "store"), func() time.Time { return now })
	for _, c := range with {
		check(t, s.Put(c, Limits{}))
	}
	return s, &now
}

func wantOnly(t *testing.T, s *Store, want ...Chunk) {
	t.Helper()
	var size int64
	for _, c := range want {
		if content, err := s.Get(c.ID); err != nil || Sum(content) != c.ID {
			t.Fatalf("chunk %s: %v", c.ID, err)
		}
		size += OnDisk(int64(len(c.Packed)))
	}
	for _, store := range []*Store{s, New(s.dir, s.now)} {
		if used, err := store.Used(); used != size || err != nil {
			t.Fatalf("the store holds %d bytes, want %d: %v", used, size, err)
		}
	}
}

func TestPutChecksContent(t *testing.T) {
	good := []Chunk{random(0), random(1), random(MaxSize)}
	s, _ := newStore(t, good...)
	huge := make([]byte, 16*MaxSize)
	var bomb bytes.Buffer // a stream does not announce its size
	w, err := zstd.NewWriter(&bomb, zstd.WithWindowSize(MaxSize))
	check(t, err)
	_, err = w.Write(huge)
	check(t, errors.Join(err, w.Close()))
	for name, c := range map[string]Chunk{
		"other content": {good[1].ID, random(9).Packed},
		"no zstd":       {Sum([]byte("x")), []byte("x")},
		"too large":     Pack(huge[:MaxSize+1]),
		"bomb":          {Sum(huge), bomb.Bytes()},
	} {
		if err := s.Put(c, Limits{}); !errors.Is(err, ErrDamaged) || api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	wantOnly(t, s, good...)
}

func TestSweep(t *testing.T) {
	pinned, asked, old, young := random(9), random(9), random(9), random(9)
	s, now := newStore(t, pinned, asked, old)
	sweepAfter := func(d time.Duration, want ...Chunk) {
		t.Helper()
		*now = now.Add(d)
		_, err := s.Sweep(t.Context())
		check(t, err)
		wantOnly(t, s, want...)
	}
	check(t, errors.Join(s.Pin("a", []ID{pinned.ID}), s.Pin("b", []ID{pinned.ID})))
	if err := s.Pin("c", []ID{young.ID}); !errors.Is(err, ErrMissing) {
		t.Errorf("pin of a missing chunk: %v", err)
	}
	if err := s.Unpin("../data"); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("a path as the name of a pin: %v", err)
	}
	sweepAfter(Grace, pinned, asked, old)
	s.Has(asked.ID)
	check(t, s.Put(young, Limits{}))
	s = New(s.dir, s.now) // ages and pins survive a restart
	sweepAfter(Grace, pinned, asked, young)
	check(t, s.Unpin("a"))
	sweepAfter(Grace, pinned)

	check(t, os.Truncate(filepath.Join(s.dir, pinsDir, "b"), 32))
	if freed, err := s.Sweep(t.Context()); freed != 0 || !errors.Is(err, ErrDamaged) {
		t.Errorf("with a damaged pin the sweep freed %d bytes: %v", freed, err)
	}
	check(t, s.Unpin("b"))
	sweepAfter(0)
}

func TestDamagedChunkIsReplaced(t *testing.T) {
	a, b := random(100), random(100)
	s, _ := newStore(t, a, b)
	check(t, s.Pin("p", []ID{a.ID, b.ID}))
	check(t, os.WriteFile(s.path(a.ID), b.Packed, 0o600))
	if n, err := s.Verify(t.Context()); n != 1 || err != nil || s.Has(a.ID) || s.Complete("p") {
		t.Fatalf("%d damaged chunks: %v", n, err)
	}
	check(t, s.Put(a, Limits{}))
	if !s.Complete("p") {
		t.Error("the pin is still incomplete")
	}
	check(t, os.Truncate(s.path(a.ID), 0))
	var sent bytes.Buffer
	check(t, s.GetStream(&sent, []ID{a.ID, b.ID}))
	if !bytes.Equal(sent.Bytes(), b.AppendFrame(nil)) {
		t.Error("the stream holds more than the good chunk")
	}
	wantOnly(t, s, b)
}

func TestBrokenStreamKeepsItsStart(t *testing.T) {
	a, b := random(100), random(100)
	s, _ := newStore(t)
	stream := b.AppendFrame(a.AppendFrame(a.AppendFrame(nil)))
	for _, lost := range []int{1, len(b.Packed), len(b.Packed) + 1} {
		if err := s.PutStream(t.Context(), bytes.NewReader(stream[:len(stream)-lost]), Limits{}); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("without the last %d bytes: %v", lost, err)
		}
		wantOnly(t, s, a)
	}
}

func TestQuotaHoldsAgainstConcurrentPuts(t *testing.T) {
	s, _ := newStore(t)
	var puts sync.WaitGroup
	var refused atomic.Int32
	for range 30 {
		puts.Go(func() {
			if api.CodeOf(s.Put(random(9), Limits{Quota: 10 * blockSize})) == api.CodeDiskFull {
				refused.Add(1)
			}
		})
	}
	puts.Wait()
	if files, _ := s.list(dataDir); len(files) != 10 || refused.Load() != 20 {
		t.Errorf("%d stored, %d refused", len(files), refused.Load())
	}
}

// TestDiskRunsOut uses up the inodes, which the check of free space does not foresee.
func TestDiskRunsOut(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m,nr_inodes=10"); err != nil {
		t.Skipf("mounting a small disk needs root: %v", err)
	}
	t.Cleanup(func() { check(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	s := New(dir, time.Now)
	var stored []Chunk
	for {
		c := random(9)
		err := s.Put(c, Limits{})
		if api.CodeOf(err) == api.CodeDiskFull && errors.Is(err, syscall.ENOSPC) {
			break
		}
		check(t, err)
		stored = append(stored, c)
	}
	wantOnly(t, s, stored...)
}

func FuzzFrame(f *testing.F) {
	f.Add(Pack([]byte("hello")).AppendFrame(nil))
	f.Add(Pack(make([]byte, MaxSize)).AppendFrame(nil))
	f.Add(bytes.Repeat([]byte{0xff}, frameHeader))
	f.Fuzz(func(t *testing.T, stream []byte) {
		c, err := readFrame(bytes.NewReader(stream))
		if err != nil {
			return
		}
		if !bytes.HasPrefix(stream, c.AppendFrame(nil)) {
			t.Error("the frame is not written as it was read")
		}
		if content, err := c.Unpack(); err == nil && Sum(content) != c.ID {
			t.Error("wrong content was accepted")
		}
	})
}
