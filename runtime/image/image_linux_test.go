package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/compression"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/tenement-fleet/tenement/api"
	rt "github.com/tenement-fleet/tenement/internal/registrytest"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const here = "linux/" + runtime.GOARCH

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Fatalf("got %v, want an error with %q", err, w)
		}
	}
}

// server is one store that takes pushes.
type server struct {
	*chunks.Store
	pool   string
	stored *bundle.Stored
}

func newServer(t *testing.T) *server {
	return &server{Store: chunks.New(t.TempDir(), time.Now), pool: t.TempDir()}
}

func (s *server) MissingChunks(_ context.Context, q api.ChunkQuery) (*api.MissingChunks, error) {
	out := &api.MissingChunks{Room: 1 << 40}
	for i, text := range q.Chunks {
		if id, _ := chunks.ParseID(text); len(s.Missing([]chunks.ID{id})) > 0 {
			out.Missing = append(out.Missing, i)
		}
	}
	return out, nil
}

func (s *server) PutChunks(ctx context.Context, stream []byte) error {
	return s.PutStream(ctx, bytes.NewReader(stream), chunks.Limits{})
}

func (s *server) PutBundle(ctx context.Context, b *api.Bundle) (_ *api.Bundle, err error) {
	if s.stored, err = bundle.Load(s.Store, b, func([]chunks.ID) error { return chunks.ErrMissing }); err != nil {
		return nil, err
	}
	return b, s.stored.CheckFiles(ctx)
}

func (s *server) unpack(t *testing.T, flat *Flat) (img *bundle.Image, dir string, sent int64) {
	t.Helper()
	defer flat.Close()
	res, err := bundle.Push(t.Context(), s, flat.Tree, nil)
	check(t, err)
	dir = filepath.Join(t.TempDir(), "tree")
	check(t, s.stored.Unpack(t.Context(), bundle.Destination{Dir: dir, Pool: s.pool}))
	img, err = bundle.OpenImage(dir)
	check(t, err)
	return img, dir, res.Sent
}

func save(t *testing.T, img v1.Image) string {
	file := filepath.Join(t.TempDir(), "image.tar")
	check(t, tarball.WriteToFile(file, name.MustParseReference("localhost/shop:1"), img))
	return file
}

func openLayers(t *testing.T, config v1.Config, layers ...v1.Layer) (*Flat, error) {
	return Open(t.Context(), save(t, rt.Image(t, here, config, layers...)), Options{})
}

func layerOf(t *testing.T, entries ...rt.Entry) v1.Layer { return rt.Layer(t, rt.Tar(t, entries...)) }

func special(kind byte, path, target string) rt.Entry {
	return rt.Entry{Header: tar.Header{Name: path, Typeflag: kind, Linkname: target, Mode: 0o755}}
}

func file(path, content string) rt.Entry { return rt.File(path, 0o644, content) }

func dir(path string) rt.Entry { return special(tar.TypeDir, path, "") }

func link(path, target string) rt.Entry { return special(tar.TypeSymlink, path, target) }

// listing describes a tree: "dir/", "link>target" and "file=content".
func listing(t *testing.T, root string) string {
	var all []string
	check(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch name := strings.TrimPrefix(path, root+"/"); {
		case err != nil || path == root:
		case d.IsDir():
			all = append(all, name+"/")
		case d.Type() == fs.ModeSymlink:
			target, _ := os.Readlink(path)
			all = append(all, name+">"+target)
		default:
			content, _ := os.ReadFile(path)
			all = append(all, name+"="+string(content))
		}
		return err
	}))
	return strings.Join(all, " ")
}

func TestLayers(t *testing.T) {
	t.Parallel()
	type l = []rt.Entry
	outside := t.TempDir()
	for name, c := range map[string]struct {
		lower, upper  l
		want, refusal string
	}{
		"whiteout":                {lower: l{file("a/b", "1"), file("c", "2")}, upper: l{file(".wh.a", ""), file("x/.wh.y", "")}, want: "c=2"},
		"whiteout in own layer":   {lower: l{file("a/b", "1")}, upper: l{file("a/c", "2"), file(".wh.a", "")}, want: "a/ a/c=2"},
		"opaque comes last":       {lower: l{file("a/b/c", "1"), file("a/d", "2")}, upper: l{file("a/b/e", "3"), file("a/.wh..wh..opq", "")}, want: "a/ a/b/ a/b/e=3"},
		"directories merge":       {lower: l{file("./a/b", "1")}, upper: l{dir("./"), dir("a/"), file("/a/c", "2")}, want: "a/ a/b=1 a/c=2"},
		"kinds change":            {lower: l{file("a/b", "1"), file("c", "2")}, upper: l{file("a", "3"), file("c/d", "4")}, want: "a=3 c/ c/d=4"},
		"merged usr":              {lower: l{file("usr/lib/o", "1"), link("lib", "usr/lib")}, upper: l{file("lib/x", "2"), file("lib/.wh.o", "")}, want: "lib>usr/lib usr/ usr/lib/ usr/lib/x=2"},
		"hard link keeps content": {lower: l{file("z", "1"), special(tar.TypeLink, "a", "z")}, upper: l{file("z", "2")}, want: "a=1 z=2"},
		"devices":                 {lower: l{file("a", "1")}, upper: l{special(tar.TypeChar, "a", ""), special(tar.TypeFifo, "b", ""), special(tar.TypeLink, "c", "b")}},
		"dots":                    {upper: l{file("../../a", "1"), file(".wh..", ""), file(".wh...", "")}, want: "a=1"},
		"link upwards":            {lower: l{link("d/up", "../../..")}, upper: l{file("d/up/a", "1")}, want: "a=1 d/ d/up>../../.."},
		"file over a link":        {lower: l{link("a", outside+"/a")}, upper: l{file("a", "1")}, want: "a=1"},
		"absolute link":           {lower: l{link("d/a", "/b")}, upper: l{file("d/a/c", "1")}, want: "b/ b/c=1 d/ d/a>/b"},
		"hard link outwards":      {upper: l{special(tar.TypeLink, "a", "../.."+outside)}, refusal: "no file of the image"},
		"hard link to a dir":      {upper: l{dir("d"), special(tar.TypeLink, "d/a", "d")}, refusal: "no file of the image"},
		"loop":                    {lower: l{link("a", "b"), link("b", "a")}, upper: l{file("a/c", "")}, refusal: "more than 40 links"},
		"root is a link":          {upper: l{link(".", outside)}, refusal: "must be a directory"},
		"long path by links":      {lower: l{link("a", strings.Repeat("d/", 400))}, upper: l{file("a/"+strings.Repeat("e/", 400)+"f", "")}, refusal: "at most 992 bytes"},
		"huge file":               {upper: l{{Header: tar.Header{Name: "a", Size: 1 << 40}}}, refusal: "exceed 8GiB"},
		"cut off":                 {upper: l{{Header: tar.Header{Name: "a", Size: 100}}}, refusal: "unexpected EOF"},
	} {
		t.Run(name, func(t *testing.T) {
			upper := rt.Layer(t, rt.Tar(t, c.upper...), tarball.WithCompression(compression.ZStd))
			flat, err := openLayers(t, v1.Config{}, layerOf(t, c.lower...), upper)
			if c.refusal != "" {
				wantError(t, err, c.refusal)
				return
			}
			check(t, err)
			img, _, _ := newServer(t).unpack(t, flat)
			if got := listing(t, img.Root); got != c.want || listing(t, outside) != "" {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestBombsEndEarly(t *testing.T) {
	t.Parallel()
	var member bytes.Buffer
	w := gzip.NewWriter(&member)
	_, err := w.Write(make([]byte, 1<<20))
	check(t, errors.Join(err, w.Close()))
	s, err := newSpool(&Options{Room: func(int64) error { return errors.New("no room") }})
	check(t, err)
	defer s.Close()
	sum := v1.Hash{Algorithm: "sha256"}
	wantError(t, layerFrom(bytes.Repeat(member.Bytes(), 10_000)).apply(t.Context(), newTree(s), sum), "far more than its files")
	s.allowance = maxOverhead
	wantError(t, layerFrom(rt.Tar(t, file("a", "1"))).apply(t.Context(), newTree(s), sum), "no room")
	s.headers = maxHeaders - 10
	wantError(t, layerFrom(rt.Tar(t, dir(strings.Repeat("d/", 20)))).apply(t.Context(), newTree(s), sum), "more than 1000000 entries")
}

// TestHeadersAreNotKept is not parallel, because it measures the heap.
func TestHeadersAreNotKept(t *testing.T) {
	const count, padding = 16, 512 << 10
	var entries []rt.Entry
	for i := range count {
		e := link(fmt.Sprint(strings.Repeat("n", 200), i), strings.Repeat("t", 200))
		e.PAXRecords = map[string]string{"comment": strings.Repeat("x", padding)}
		entries = append(entries, e)
	}
	content := rt.Tar(t, entries...)
	sum, _, err := v1.SHA256(bytes.NewReader(content))
	check(t, err)
	s, err := newSpool(&Options{})
	check(t, err)
	defer s.Close()
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	files, before := newTree(s), heap()
	check(t, layerFrom(content).apply(t.Context(), files, sum))
	if kept := heap() - before; kept > count*padding/4 {
		t.Errorf("%d links keep %d bytes", count, kept)
	}
	runtime.KeepAlive(files)
	runtime.KeepAlive(content)
}

func TestSettingsAreBounded(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", bundle.MaxImageSettings)
	for _, c := range []v1.Config{{Env: []string{"A=" + long}}, {Entrypoint: []string{long}}, {Volumes: map[string]struct{}{long: {}}}} {
		_, err := openLayers(t, c, layerOf(t))
		wantError(t, err, "other settings", "at most 262144")
	}
	flat, err := openLayers(t, v1.Config{Labels: map[string]string{"a": long}}, layerOf(t))
	check(t, err)
	check(t, flat.Close())

	// A client may make the bundle itself.
	config := &bundle.ImageFile{Mode: 0o644, Size: int64(len(long)) + 1, Sum: sha256.Sum256([]byte(long + "x"))}
	root := &bundle.ImageFile{Mode: 0o755, Entries: map[string]*bundle.ImageFile{}}
	made, err := bundle.ScanImage(t.Context(), []bundle.ImageVariant{{Architecture: "amd64", Config: config, Root: root}}, strings.NewReader(long+"x"))
	if err == nil {
		_, err = bundle.Push(t.Context(), newServer(t), made, nil)
	}
	wantError(t, err, "image.json", "at most 262144")
}

func lstat(t *testing.T, dir, name string) fs.FileInfo {
	t.Helper()
	info, err := os.Lstat(filepath.Join(dir, name))
	check(t, err)
	return info
}

func TestModesTimesSharingAndMend(t *testing.T) {
	t.Parallel()
	big := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(big)
	tmp := rt.Entry{Header: tar.Header{Name: "tmp", Typeflag: tar.TypeDir, Mode: 0o3577, ModTime: time.Unix(rt.Modified, 5)}}
	base := layerOf(t, tmp, rt.File("tmp/key", 0o400, "k"), rt.File("su", 0o6755, "k"), file("big", string(big)), special(tar.TypeLink, "same", "big"))
	s := newServer(t)
	flat, err := openLayers(t, v1.Config{}, base)
	check(t, err)
	old, _, first := s.unpack(t, flat)
	flat, err = openLayers(t, v1.Config{}, base, layerOf(t, file("version", "2")))
	check(t, err)
	size := flat.Tree.Bundle.Size
	img, tree, second := s.unpack(t, flat)
	if size > 4<<20 || second > first/3 || !os.SameFile(lstat(t, old.Root, "big"), lstat(t, img.Root, "same")) {
		t.Errorf("the second version has %d bytes, has sent %d after %d, or shares no file", size, second, first)
	}
	for _, want := range []int{0, 4} {
		mended, err := s.stored.Mend(t.Context(), bundle.Destination{Dir: tree, Pool: s.pool})
		if err != nil || mended != want || lstat(t, tree, ".").Mode() != fs.ModeDir|0o700 || !os.SameFile(lstat(t, img.Root, "big"), lstat(t, img.Root, "same")) {
			t.Fatalf("mended %d, %v; want %d, a closed tree and the hard link", mended, err, want)
		}
		for name, mode := range map[string]fs.FileMode{"tmp": fs.ModeDir | fs.ModeSticky | 0o777, "tmp/key": 0o600, "su": 0o755, "big": 0o644} {
			if info := lstat(t, img.Root, name); info.Mode() != mode || !info.ModTime().Equal(time.Unix(rt.Modified, 0)) {
				t.Errorf("%s: got %v of %v, want %v", name, info.Mode(), info.ModTime(), mode)
			}
		}
		check(t, errors.Join(os.Remove(img.Root+"/big"), os.Remove(img.Root+"/same"), os.Chmod(img.Root+"/su", 0o700), os.Chtimes(img.Root+"/version", time.Time{}, time.Unix(1, 0))))
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	data := dir("srv/data")
	data.Uid = 999
	flat, err := openLayers(t, v1.Config{
		Entrypoint: []string{"/e"}, Cmd: []string{"c"}, Env: []string{"A=1"}, WorkingDir: "/w", User: "u", StopSignal: "SIGQUIT",
		ExposedPorts: map[string]struct{}{"443/tcp": {}, "80": {}, "53/udp": {}, "50-60/udp": {}, "9000-9010/tcp": {}},
		Volumes:      map[string]struct{}{"/a": {}, "/data/": {}, "/": {}},
		Healthcheck:  &v1.HealthConfig{Test: []string{"CMD-SHELL", "true"}, Retries: 2},
	}, layerOf(t, dir("a"), data, link("data", "srv/data")))
	check(t, err)
	got, _, _ := newServer(t).unpack(t, flat)
	want := &bundle.Image{
		Root: got.Root, Entrypoint: []string{"/e"}, Cmd: []string{"c"}, Env: []string{"A=1"}, Workdir: "/w", User: "u", StopSignal: "SIGQUIT",
		Ports: []int{80, 443, 9000}, Volumes: []string{"/a", "/data"}, Owner: 999, Health: &bundle.ImageHealth{Command: []string{"/bin/sh", "-c", "true"}, Retries: 2},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEveryFormHasOneDigest(t *testing.T) {
	t.Parallel()
	img := rt.Image(t, here, v1.Config{}, layerOf(t, file("a", "1")))
	write := func(content []byte) string {
		name := filepath.Join(t.TempDir(), "file")
		check(t, os.WriteFile(name, content, 0o600))
		return name
	}
	oci, err := layout.Write(t.TempDir(), empty.Index)
	check(t, err)
	check(t, errors.Join(oci.AppendImage(img), oci.AppendImage(img)))
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zip)
	check(t, errors.Join(archive.AddFS(os.DirFS(string(oci))), archive.Close(), zip.Close()))
	pulled, err := pull(t, rt.Start(t, nil).Push("shop:1", img))
	check(t, err)
	for _, name := range []string{save(t, img), string(oci), write(packed.Bytes())} {
		flat, err := Open(t.Context(), name, Options{})
		check(t, err)
		if check(t, flat.Close()); flat.Tree.Bundle.Digest != pulled.Tree.Bundle.Digest || !IsLocal(name) {
			t.Errorf("%s has another digest than the pulled image", name)
		}
	}
	check(t, oci.AppendImage(rt.Image(t, here, v1.Config{User: "other"})))
	for name, want := range map[string]string{
		write([]byte("\xfd7zXZ\x00\x00\x04")): "'xz -d'", write([]byte("BZh91AY&SY..")): "'bzip2 -d'",
		string(oci): "several images", write([]byte("text")): "no tar", write(rt.Tar(t, file("bin/sh", ""))): "docker export",
	} {
		_, err := Open(t.Context(), name, Options{})
		wantError(t, err, want)
	}
}

// Whatever layers are accepted make a bundle that a server accepts.
func FuzzLayer(f *testing.F) {
	f.Add(rt.Tar(f, file("a/b", "1"), link("c", "a"), file("c/.wh.b", ""), special(tar.TypeLink, "d", "c")))
	f.Add(rt.Tar(f, dir("a"), file("a/.wh..wh..opq", ""), link("a/b", "../.."), file("a/b/c", "1")))
	f.Fuzz(func(t *testing.T, content []byte) {
		sum, _, _ := v1.SHA256(bytes.NewReader(content))
		config := &configuration{OS: "linux", Architecture: runtime.GOARCH, diffIDs: []v1.Hash{sum}}
		calls := 0
		o := &Options{Room: func(int64) error {
			if calls++; calls > 1 {
				return fmt.Errorf("%d steps are enough", calls)
			}
			return nil
		}}
		if flat, err := flatten(t.Context(), []variant{{config: config, layers: []layer{*layerFrom(content)}}}, nil, o); err == nil {
			newServer(t).unpack(t, flat)
		}
	})
}
