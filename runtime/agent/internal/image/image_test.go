package image

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/storage"
)

const passwd = "root:x:0:0::/root:/bin/sh\nweb:x:33:33::/var/www:/bin/sh\ndb:x:999:998::/var/lib/db:/bin/sh\n"

func imageOf(t testing.TB, config bundle.Image, files map[string]string) *Image {
	t.Helper()
	config.Root = t.TempDir()
	for name, text := range files {
		name = filepath.Join(config.Root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	img := &Image{Image: &config, Digest: "sha256:" + strings.Repeat("a", 64)}
	img.readUsers()
	return img
}

func TestUser(t *testing.T) {
	root := driver.User{Name: "root", Home: "/root", FromRoot: true}
	web := driver.User{Name: "web", Home: "/var/www", UID: 33, GID: 33}
	db := driver.User{Name: "db", Home: "/var/lib/db", UID: 999, GID: 998, FromRoot: true}
	for name, c := range map[string]struct {
		config          bundle.Image
		script, service string
		want            driver.User
		refusal         string
	}{
		"nobody named":       {want: root},
		"by name":            {config: bundle.Image{User: "web"}, script: "exec gosu db x", want: web},
		"by number":          {config: bundle.Image{User: "33"}, want: web},
		"without a name":     {config: bundle.Image{User: "65532:65532"}, want: driver.User{Name: "app", Home: "/", UID: 65532, GID: 65532}},
		"gosu":               {script: `  exec gosu db "$0" "$@"`, want: db},
		"setpriv":            {config: bundle.Image{User: "root"}, script: `exec setpriv --reuid=db --regid=db`, want: db},
		"from a variable":    {config: bundle.Image{Env: []string{"AS=db"}}, script: `exec su-exec "${AS}:db" x`, want: db},
		"runuser if root":    {script: `[ "$(id -u)" = 0 ] && exec runuser -u db -- "$0"`, want: db},
		"su in any case":     {config: bundle.Image{Owner: 999}, script: `exec su -s /bin/sh db -c x`, want: root},
		"many variables":     {config: bundle.Image{Env: []string{"A=" + strings.Repeat("x", 1<<20)}}, script: "gosu " + strings.Repeat("$A", 100_000), want: root},
		"in a comment":       {script: `# gosu db`, want: root},
		"owner of a volume":  {config: bundle.Image{Owner: 999}, want: db},
		"the service's word": {script: "gosu db x", service: "root", want: root},
		"unknown to service": {service: "nobody", refusal: `user: got "nobody"`},
		"unknown to image":   {config: bundle.Image{User: "gone"}, refusal: "set user"},
	} {
		c.config.Entrypoint = []string{"tini", "--", "start.sh"}
		img := imageOf(t, c.config, map[string]string{"etc/passwd": passwd, "usr/local/bin/start.sh": "#!/bin/sh\n" + c.script})
		got, err := img.User(&api.Service{User: c.service})
		if c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) || c.refusal == "" && (err != nil || got != c.want) {
			t.Errorf("%s: %+v, %v; want %+v, %q", name, got, err, c.want, c.refusal)
		}
	}
}

func TestCommand(t *testing.T) {
	img := imageOf(t, bundle.Image{Entrypoint: []string{"start", "{id}"}, Cmd: []string{"serve"}}, nil)
	for want, svc := range map[string]api.Service{
		"start {id} serve": {}, "start {id}": {Args: []string{}}, "start {id} A": {Args: []string{"a"}}, "OWN A": {Command: "own", Args: []string{"a"}},
	} {
		if got, err := img.Command(&svc, strings.ToUpper); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q, %v; want %s", got, err, want)
		}
	}
	if _, err := imageOf(t, bundle.Image{}, nil).Command(&api.Service{}, strings.ToUpper); err == nil || !strings.Contains(err.Error(), "set command") {
		t.Errorf("an image without a program: %v", err)
	}
}

func TestVolumesOf(t *testing.T) {
	img := imageOf(t, bundle.Image{Volumes: []string{"/data/", "/data/sub", "/", "/proc/x", "../up", "/conf", "/data-2"}}, nil)
	got, err := img.VolumesOf(&api.Service{Writable: []string{"uploads", "/var/x"}}, "/srv", []driver.Mount{{Target: "/conf"}})
	if want := []string{"/data", "/data-2", "/srv/uploads", "/up", "/var/x"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}

func TestSignal(t *testing.T) {
	for name, want := range map[string]syscall.Signal{"SIGQUIT": 3, "winch": 28, "2": 2, "SIGRTMIN+3": 37, "": 0, "99": 0, "SIGNONE": 0} {
		if got := Signal(name); got != want {
			t.Errorf("%q: %d, want %d", name, got, want)
		}
	}
}

func openData(t *testing.T) *os.Root {
	t.Helper()
	data, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = data.Close() })
	return data
}

func TestSeed(t *testing.T) {
	img, data := imageOf(t, bundle.Image{}, map[string]string{"etc/first": "image's"}), openData(t)
	if err := os.Symlink("/etc", img.Root+"/data"); err != nil { // the node has one too
		t.Fatal(err)
	}
	for _, want := range []string{"image's", "changed"} {
		if err := img.Seed(t.Context(), data, "/data", false, 0); err != nil {
			t.Fatal(err)
		}
		if got, err := data.ReadFile("data/first"); string(got) != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
		if err := data.WriteFile("data/first", []byte("changed"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSeedRefusesTheWholeImage(t *testing.T) {
	img := imageOf(t, bundle.Image{}, map[string]string{"big/file": "x"})
	if err := os.Symlink("/", img.Root+"/data"); err != nil {
		t.Fatal(err)
	}
	if err := img.Seed(t.Context(), openData(t), "/data", false, 0); err == nil {
		t.Error("a volume that is a link to / was filled")
	}
}

func TestVolumesThatAreOne(t *testing.T) {
	img := imageOf(t, bundle.Image{}, map[string]string{"big/sub/file": "x", "other/file": "x"})
	if err := os.Symlink("/big/sub", img.Root+"/again"); err != nil {
		t.Fatal(err)
	}
	if img.CheckVolumes([]string{"/again", "/missing", "/other"}) != nil || img.CheckVolumes([]string{"/again", "/big"}) == nil {
		t.Error("only volumes that share files are refused")
	}
}

func TestLayer(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("skipped: a layer is root's")
	}
	img, data := imageOf(t, bundle.Image{}, nil), openData(t)
	kept := func() bool {
		t.Helper()
		layer, err := img.Layer(data)
		if err != nil {
			t.Fatal(err)
		}
		return data.Mkdir(layer+"/upper", 0o700) != nil
	}
	if kept() || !kept() {
		t.Error("the layer does not last from one start to the next")
	}
	if img.Digest = "sha256:" + strings.Repeat("b", 64); kept() {
		t.Error("another image got the layer")
	}
	if err := data.Rename(storage.LayerDir, "old"); err != nil || os.CopyFS(filepath.Join(data.Name(), storage.LayerDir), os.DirFS(data.Name()+"/old")) != nil {
		t.Fatal(err)
	}
	if kept() {
		t.Error("a copy of the layer was used")
	}
	if err := data.Lchown(storage.LayerDir, 1000, 1000); err != nil || kept() {
		t.Errorf("a layer of the program's own was used (%v)", err)
	}
}

func FuzzUser(f *testing.F) {
	f.Add(passwd, "#!/bin/sh\nexec gosu db x", "")
	f.Add("web:x:-1:4294967296", "#!\n--userspec=${", "web:0")
	f.Fuzz(func(t *testing.T, passwd, script, name string) {
		img := imageOf(t, bundle.Image{User: name, Cmd: []string{"/start"}}, map[string]string{"etc/passwd": passwd, "start": script})
		if u, err := img.User(&api.Service{}); err == nil && (u.UID < 0 || u.GID < 0 || !filepath.IsAbs(u.Home)) {
			t.Errorf("%+v", u)
		}
	})
}
