package bundle

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// files describes a tree. "dir" is a directory, "->x" a link, and a file that starts with "#!" is executable.
type files map[string]string

func (f files) write(t *testing.T, dir string) string {
	t.Helper()
	for name, content := range f {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		switch {
		case content == "dir":
			check(t, os.MkdirAll(path, 0o700))
		case strings.HasPrefix(content, "->"):
			check(t, os.Symlink(content[2:], path))
		case strings.HasPrefix(content, "#!"):
			check(t, os.WriteFile(path, []byte(content), 0o700))
		default:
			check(t, os.WriteFile(path, []byte(content), 0o600))
		}
	}
	return dir
}

func noise(seed byte, size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return string(b)
}

func scan(t *testing.T, dir string, opts Options) *Tree {
	t.Helper()
	tree, err := Scan(t.Context(), dir, opts)
	check(t, err)
	return tree
}

// server is a Cluster of one store.
type server struct {
	*chunks.Store
	last *Stored
}

func newServer(t *testing.T) *server { return &server{Store: chunks.New(t.TempDir(), time.Now)} }

func (s *server) MissingChunks(_ context.Context, q api.ChunkQuery) (*api.MissingChunks, error) {
	out := &api.MissingChunks{Room: math.MaxInt64}
	for i, digest := range q.Chunks {
		if id, _ := chunks.ParseID(digest); !s.Has(id) {
			out.Missing = append(out.Missing, i)
		}
	}
	return out, nil
}

func (s *server) PutChunks(ctx context.Context, stream []byte) error {
	return s.PutStream(ctx, bytes.NewReader(stream), chunks.Limits{})
}

func (s *server) PutBundle(ctx context.Context, b *api.Bundle) (_ *api.Bundle, err error) {
	if s.last, err = Load(s.Store, b, func([]chunks.ID) error { return chunks.ErrMissing }); err != nil {
		return nil, err
	}
	return b, s.last.CheckFiles(ctx)
}

func (s *server) push(t *testing.T, dir string) (sent int64) {
	t.Helper()
	res, err := Push(t.Context(), s, scan(t, dir, Options{}), nil)
	check(t, err)
	return res.Sent
}

// unpack unpacks the last bundle, and checks that the tree has the bundle's digest.
func (s *server) unpack(t *testing.T, pool string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "tree")
	check(t, s.last.Unpack(t.Context(), Destination{Dir: dir, Pool: pool}))
	if got := scan(t, dir, Options{All: true}).Bundle; got.Digest != s.last.record.Digest {
		t.Fatalf("unpacked %+v, want %+v", got, s.last.record)
	}
	return dir
}

func stat(t *testing.T, dir, name string) fs.FileInfo {
	t.Helper()
	info, err := os.Lstat(filepath.Join(dir, name))
	check(t, err)
	return info
}

// TestDigestIsStable spells the format out: users keep digests in Terraform's state.
func TestDigestIsStable(t *testing.T) {
	dir := files{"a/run": "#!", "a.txt": "", "l": "->a/run"}.write(t, t.TempDir())
	check(t, os.Chmod(dir+"/a.txt", 0o666))
	run, empty := sha256.Sum256([]byte("#!")), sha256.Sum256(nil)
	zeros := strings.Repeat("\x00", 7)
	listing := "tenement tree 1\nda\x00xa/run\x00" + zeros + "\x02" + string(run[:]) + "fa.txt\x00" + zeros + "\x00" + string(empty[:]) + "ll\x00a/run\x00"
	want := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(listing)))
	if got := scan(t, dir, Options{}).Bundle; got.Digest != want || got.Files != 3 || got.Size != 2 {
		t.Errorf("got %+v, want %s", got, want)
	}
}

func TestTreesShareUnchangedFiles(t *testing.T) {
	big := noise(1, 6<<20)
	src := files{"bin/run": "#!/bin/sh", "big": big, "empty": "", "void": "dir", "odd \n\xff\\": "x", "twin": "x", "z": "last", "l": "->/nowhere"}.write(t, t.TempDir())
	s, pool := newServer(t), t.TempDir()
	first := s.push(t, src)
	one := s.unpack(t, pool)
	if sent := s.push(t, src); sent != 0 {
		t.Errorf("the same tree cost %d bytes", sent)
	}
	check(t, os.Chmod(one+"/z", 0o644)) // somebody edits a file on the server
	files{"z": "edit"}.write(t, one)
	check(t, errors.Join(os.Chmod(one+"/z", 0o444), os.Chtimes(one+"/z", time.Time{}, time.Unix(1e9, 5e8))))
	files{"big": big[:1000] + "inserted" + big[1000:]}.write(t, src)
	if sent := s.push(t, src); sent > first/8 {
		t.Errorf("an insertion cost %d of %d bytes", sent, first)
	}
	two, private := s.unpack(t, pool), s.unpack(t, "")
	if run := stat(t, two, "bin/run"); !os.SameFile(run, stat(t, one, "bin/run")) || os.SameFile(run, stat(t, private, "bin/run")) {
		t.Error("trees must share their files, and copies must not")
	}
	got := fmt.Sprint(stat(t, two, ".").Mode(), stat(t, two, "bin/run").Mode(), stat(t, two, "big").Mode(), stat(t, private, "big").Mode())
	if got != "drwxr-xr-x -r-xr-xr-x -r--r--r-- -rw-r--r--" {
		t.Errorf("modes: %s", got)
	}
	for i, dir := range []string{one, two} {
		check(t, errors.Join(RemoveTree(dir), SweepPool(pool)))
		if left, _ := os.ReadDir(pool); len(left) != []int{4, 0}[i] {
			t.Errorf("the pool has %d files without tree %d", len(left), i+1)
		}
	}
	s.push(t, t.TempDir())
	s.unpack(t, pool)
}

func TestWhatIsTaken(t *testing.T) {
	key := "-----BEGIN EC PRIVATE" + " KEY-----\n" + strings.Repeat("A", 64)
	taken := files{
		".tenignore": "*.log\n/tmp/\n!test.key\n!conf/*", ".gitignore": "node_modules", "node_modules/x/test.pem": key, "sub": "dir",
		".env": "A=1", ".env.example": "A=", "conf/gcp.json": strconv.Quote(key), "test.key": key, "parse.js": key[:31], "out": "->../x", "sub/in": "->../out",
	}
	dir := files{
		".git/HEAD": "x", "sub/.git": "x", "sub/a.log": "x", "tmp/x": "x", "extra": "x", "data/.ten/node.json": "{}", "tenement.toml": "secret_env = {}",
	}.write(t, taken.write(t, t.TempDir()))
	check(t, syscall.Mkfifo(dir+"/pipe", 0o600))
	tree := scan(t, dir, Options{Ignore: []string{"extra"}})
	if want := scan(t, taken.write(t, t.TempDir()), Options{All: true}); tree.Bundle.Digest != want.Bundle.Digest {
		t.Errorf("got %+v, want %+v", tree.Bundle, want.Bundle)
	}
	const want = "[{.env a file of environment variables} {conf/gcp.json a private key}] " +
		"[{data a server's data directory} {tenement.toml a configuration with secret_env}] [out]"
	if got := fmt.Sprint(tree.Secrets, tree.LeftOut, tree.Outside); got != want {
		t.Errorf("got %s", got)
	}
	if all := scan(t, dir, Options{All: true}); all.Bundle.Files != tree.Bundle.Files+7 {
		t.Errorf("All takes %d files", all.Bundle.Files)
	}
	check(t, os.Truncate(dir+"/extra", int64(MaxSize)+1))
	if _, err := Scan(t.Context(), dir, Options{}); api.CodeOf(err) != api.CodeTooLarge {
		t.Errorf("a huge file: %v", err)
	}
}

func TestCache(t *testing.T) {
	now := time.Now()
	dir := files{".env": "A=1", "b": noise(1, segmentSize), "c": noise(2, segmentSize)}.write(t, t.TempDir())
	opts := Options{CacheDir: t.TempDir(), Now: func() time.Time { return now }}
	reads := func(want int) *Tree {
		t.Helper()
		tree := scan(t, dir, opts)
		if tree.read != want || tree.Bundle.Manifest != scan(t, dir, Options{}).Bundle.Manifest || len(tree.Secrets) != 1 {
			t.Fatalf("read %d files, want %d: %+v, %v", tree.read, want, tree.Bundle, tree.Secrets)
		}
		return tree
	}
	reads(3)
	now = now.Add(time.Hour)
	reads(3) // the files were too young for the cache
	reads(0)
	for was := stat(t, dir, "b"); stampOf(stat(t, dir, "b")) == stampOf(was); { // until the kernel's clock has ticked
		files{"b": noise(3, segmentSize)}.write(t, dir)
		check(t, os.Chtimes(dir+"/b", time.Time{}, was.ModTime())) // same size and time, as after npm ci
	}
	check(t, os.Truncate(string(reads(1).cache), 100))
	tree := reads(3)
	files{"c": noise(4, segmentSize)}.write(t, dir)
	if _, err := Push(t.Context(), newServer(t), tree, nil); !errors.Is(err, ErrChanged) || !strings.Contains(err.Error(), `"c"`) {
		t.Errorf("a change after the scan: %v", err)
	}
	reads(3)
}

func TestFailedUnpackLeavesNothing(t *testing.T) {
	s := newServer(t)
	s.push(t, files{"a": "evil"}.write(t, t.TempDir()))
	evil := *s.last
	s.push(t, files{"a": "good"}.write(t, t.TempDir()))
	for name, change := range map[string]func(*Stored, *Destination){
		"other contents": func(b *Stored, _ *Destination) { b.contents = evil.contents },
		"other listing":  func(b *Stored, _ *Destination) { b.listing, b.contents = evil.listing, evil.contents },
		"no contents":    func(b *Stored, _ *Destination) { b.contents = nil },
		"wrong length":   func(b *Stored, _ *Destination) { b.contents = []piece{{b.listing[0].id, 4}} },
		"no room":        func(_ *Stored, to *Destination) { to.KeepFree = 1 << 60 },
	} {
		b, parent := *s.last, t.TempDir()
		to, want := Destination{Dir: parent + "/tree", Pool: parent}, api.CodeInvalid
		if change(&b, &to); to.KeepFree > 0 {
			want = api.CodeDiskFull
		}
		err := b.Unpack(t.Context(), to)
		if left, _ := os.ReadDir(parent); api.CodeOf(err) != want || len(left) > 0 {
			t.Errorf("%s: %v, and %v is left", name, err, left)
		}
	}
}
