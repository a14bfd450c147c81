package replica

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newRoot(t testing.TB) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	check(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func noise(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%032d", r.Uint64()))).Read(b)
	return b
}

func seeded(seed int) *rand.Rand { return rand.New(rand.NewPCG(uint64(seed), 0)) }

func writeAt(root *os.Root, name string, b []byte, at int) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, int64(at))
	return errors.Join(err, f.Close())
}

func stillAnyway(ctx context.Context, f func(context.Context) error) error { return f(ctx) }

// holder is a destination that keeps only the chunks of its last picture.
type holder struct {
	t      testing.TB
	base   string
	now    func() time.Time
	chunks map[chunks.ID]chunks.Chunk
	sent   int // by the last capture
}

func newHolder(t testing.TB) *holder {
	return &holder{t: t, base: filepath.Join(t.TempDir(), "base"), now: time.Now, chunks: map[chunks.ID]chunks.Chunk{}}
}

func (h *holder) Put(_ context.Context, c chunks.Chunk) error {
	h.chunks[c.ID] = c
	h.sent += len(c.AppendFrame(nil))
	return nil
}

func (h *holder) Get(_ context.Context, id chunks.ID) ([]byte, error) { return h.chunks[id].Unpack() }

// capture returns the picture as another server would open it.
func (h *holder) capture(root *os.Root, o CaptureOptions) *Picture {
	h.t.Helper()
	h.sent, o.Base, o.Spool = 0, LoadBase(h.base), filepath.Dir(h.base)
	p, err := captureAt(h.t.Context(), root, h, o, h.now)
	check(h.t, err)
	check(h.t, p.SaveBase(h.base))
	pinned := map[chunks.ID]chunks.Chunk{}
	for _, id := range p.Chunks() {
		pinned[id] = h.chunks[id]
	}
	h.chunks = pinned
	p, err = Open(h.t.Context(), p.ID, h)
	check(h.t, err)
	return p
}

func (h *holder) restore(p *Picture) *os.Root {
	h.t.Helper()
	root := newRoot(h.t)
	check(h.t, Restore(h.t.Context(), p, h, root, RestoreOptions{}))
	return root
}

func describe(t testing.TB, root *os.Root) map[string]string {
	all := map[string]string{}
	check(t, tree.Walk(root, ".", func(e tree.Entry, err error) error {
		check(t, err)
		st := e.Sys().(*syscall.Stat_t)
		switch e.Mode().Type() {
		case fs.ModeSymlink:
			all[e.Path], err = e.Dir.Readlink(e.Name)
		case fs.ModeDir:
			all[e.Path] = fmt.Sprint(e.Mode(), st.Uid, st.Gid, st.Mtim)
		case 0:
			var b []byte
			b, err = e.Dir.ReadFile(e.Name)
			all[e.Path] = fmt.Sprint(e.Mode(), st.Uid, st.Gid, st.Mtim, st.Nlink, len(b), crc32.ChecksumIEEE(b))
		}
		return err
	}))
	return all
}

func wantSame(t testing.TB, got, want *os.Root) {
	t.Helper()
	if got, want := describe(t, got), describe(t, want); !maps.Equal(got, want) {
		t.Fatalf("the trees differ:\n got %q\nwant %q", got, want)
	}
}

// mutate tries some changes. Many fail, such as a write to a directory.
func mutate(r *rand.Rand, root *os.Root) {
	names := []string{"a", "b", "-c", "d", "d/a", "d.x", "d/e", "d/e/\xff %41\n"}
	for range 6 {
		name, other := names[r.IntN(len(names))], names[r.IntN(len(names))]
		switch r.IntN(13) {
		case 0:
			_ = root.RemoveAll(name)
		case 1:
			_ = root.MkdirAll(filepath.Dir(name), 0o750)
		case 2:
			_ = root.Rename(name, other)
		case 3:
			_ = root.Link(name, other)
		case 4:
			_ = root.Symlink("../"+other, name)
		case 5:
			_ = root.Chmod(name, 0o700|fs.FileMode(r.IntN(0o100)))
		case 6:
			_ = root.Lchown(name, r.IntN(3), r.IntN(3))
		case 7:
			_ = writeAt(root, name, make([]byte, r.IntN(3*pageSize)), r.IntN(8*pageSize))
		case 8:
			if f, err := root.OpenFile(name, os.O_WRONLY, 0); err == nil {
				_ = errors.Join(f.Truncate(r.Int64N(12*pageSize)), f.Close())
			}
		default:
			_ = writeAt(root, name, noise(r, r.IntN(4*pageSize)), r.IntN(8*pageSize))
		}
	}
}

func TestRestoresAndPatchesFollowRandomChanges(t *testing.T) {
	for seed := range 6 {
		r, h, root, patched := seeded(seed), newHolder(t), newRoot(t), newRoot(t)
		var earlier *Picture
		for round := range 30 {
			mutate(r, root)
			o := CaptureOptions{Ahead: round%3 == 1}
			if round%3 == 2 {
				o.Still = func(ctx context.Context, f func(context.Context) error) error {
					mutate(r, root)
					return f(ctx)
				}
			}
			p := h.capture(root, o)
			check(t, Restore(t.Context(), p, h, patched, RestoreOptions{Earlier: earlier}))
			wantSame(t, patched, root)
			if earlier = h.capture(root, CaptureOptions{}); earlier.ID != p.ID || h.sent > 0 {
				t.Fatalf("seed %d, round %d: an unchanged tree has another picture, or sent %d bytes", seed, round, h.sent)
			}
		}
		wantSame(t, h.restore(earlier), root)
	}
}
