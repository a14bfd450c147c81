package servertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	rt "github.com/tenement-fleet/tenement/internal/registrytest"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/image"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func imageOfVersion(t *testing.T, version string) v1.Image {
	return rt.Image(t, "linux/"+runtime.GOARCH, v1.Config{Cmd: []string{"/app"}}, rt.Layer(t, rt.Tar(t, rt.File("app", 0o755, version))))
}

// hasImage returns the service once its rollout is over. It fails unless each node has unpacked that version.
func (d *deploys) hasImage(version string) *api.Service {
	d.Helper()
	s := d.must(d.c.Service(client.Consistent(d.Context()), "app"))
	d.ends(s, api.HistoryPromoted)
	s = d.must(d.c.Service(client.Consistent(d.Context()), "app"))
	for _, n := range d.nodes {
		img, err := bundle.OpenImage(filepath.Join(n.DataDir, ".ten", "bundles", strings.TrimPrefix(s.RunBundle(), api.DigestPrefix)))
		noError(d.T, err)
		if got, err := os.ReadFile(filepath.Join(img.Root, "app")); string(got) != version {
			d.Fatalf("got %q, %v; want %s", got, err, version)
		}
	}
	return s
}

func (d *deploys) change(c api.ServiceChange) *api.Service {
	d.Helper()
	return d.must(d.c.ChangeService(d.Context(), "app", c))
}

func TestOneServerPullsAnImage(t *testing.T) {
	t.Parallel()
	var pulls atomic.Int32
	r := rt.Start(t, func(w http.ResponseWriter, r *http.Request) bool {
		refused := rt.Refuses(w, r, "me", "SECRET")
		if !refused && strings.Contains(r.URL.Path, "/manifests/") {
			pulls.Add(1)
		}
		return refused
	})
	d := &deploys{T: t, nodes: storeCluster(t, servertest.Config{}, servertest.Config{}, servertest.Config{})}
	d.c = d.nodes[2].Client
	first := imageOfVersion(t, "v1")
	tag := r.Push("shop:1", first)
	if o := d.ends(d.change(api.ServiceChange{Service: &api.Service{}, Image: tag}), api.HistoryHalted); !strings.Contains(o.Text, "ten registry login") {
		t.Fatalf("got %q, want what to do", o.Text)
	}
	stored, err := d.c.PutImageRegistry(t.Context(), &api.ImageRegistry{Host: r.Host, Username: "me", Password: "SECRET"}, nil)
	noError(t, err)
	d.must(d.c.SteerRollout(t.Context(), "app", api.ActionResume))
	s := d.hasImage("v1")
	var log strings.Builder
	noError(t, d.c.FollowBuild(t.Context(), "app", s.Program(), &log))
	all, err := d.c.ImageRegistries(t.Context())
	answers, _ := json.Marshal([]any{stored, all, log.String()})
	if digest, _ := first.Digest(); err != nil || pulls.Load() != 1 || !strings.Contains(log.String(), digest.String()) || strings.Contains(string(answers), "SECRET") {
		t.Fatalf("%d pulls, %v, %s; want one, its digest and no password", pulls.Load(), err, answers)
	}

	if d.change(api.ServiceChange{Image: tag}); d.hasImage("v1").Program() != s.Program() || pulls.Load() != 2 {
		t.Fatalf("after %d pulls the same image is another revision", pulls.Load())
	}
	r.Push("shop:1", imageOfVersion(t, "v2"))
	d.change(api.ServiceChange{Env: map[string]string{"A": "1"}})
	d.hasImage("v1")
	d.change(api.ServiceChange{Image: tag})
	d.hasImage("v2")
	d.ends(d.change(api.ServiceChange{Image: tag + "typo"}), api.HistoryWentBack)
	noError(t, d.c.DeleteImageRegistry(t.Context(), r.Host, nil))
	d.must(d.c.Rollback(t.Context(), "app", 0))
	d.hasImage("v1")
	d.change(api.ServiceChange{Env: map[string]string{"A": "2"}})
	if d.hasImage("v1"); pulls.Load() != 4 {
		t.Errorf("got %d pulls, want one for each deploy of an image", pulls.Load())
	}
}

func TestPullOutlivesItsServer(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	r := rt.Start(t, func(_ http.ResponseWriter, r *http.Request) bool {
		hangs := strings.Contains(r.URL.Path, "/blobs/") && asked.Add(1) == 1
		if hangs {
			<-r.Context().Done()
		}
		return hangs
	})
	// The first node alone votes, and takes no run.
	other := servertest.Config{TOML: noVote + "\nzone = 'b'"}
	d := &deploys{T: t, nodes: storeCluster(t, servertest.Config{}, other, other)}
	d.c = d.nodes[0].Client
	d.change(api.ServiceChange{Service: &api.Service{Placement: &api.PlacementRules{Constraints: []api.Constraint{"zone = b"}}}, Image: r.Push("shop:1", imageOfVersion(t, "v1"))})
	pollStore(t, "the pull", func() bool { return asked.Load() > 0 })
	runs, err := d.c.Runs(t.Context(), api.RunQuery{Service: "app"})
	noError(t, err)
	d.nodes = slices.DeleteFunc(d.nodes[1:], func(n *servertest.Node) bool {
		pulls := n.ID == runs[0].Node
		if pulls {
			n.Stop()
		}
		return pulls
	})
	if d.hasImage("v1"); len(d.nodes) != 1 {
		t.Fatalf("no server has stopped: %+v", runs[0])
	}
}

func TestImageOfAFileAndPushedImage(t *testing.T) {
	t.Parallel()
	r := rt.Start(t, func(w http.ResponseWriter, r *http.Request) bool { return rt.Refuses(w, r, "me", "SECRET") })
	cfg := servertest.Config{DataDir: servertest.TempDir(t), Machine: machine(t, nil)}
	noError(t, os.WriteFile(filepath.Join(cfg.DataDir, "password"), []byte("SECRET\n"), 0o600))
	d := &deploys{T: t}
	start := func(tag string) {
		if d.nodes != nil {
			d.nodes[0].Stop()
		}
		cfg.TOML = fmt.Sprintf("[registry.%q]\nusername = 'me'\npassword_file = 'password'\n[service.app]\nimage = %q\n"+
			"network = 'host'\nrollout = {trial = 0}\n[instances]\napp = ['a']", r.Host, tag)
		d.nodes = []*servertest.Node{servertest.Start(t, cfg)}
		d.c = d.nodes[0].Client
	}
	tag := r.Push("shop:1", imageOfVersion(t, "v1"))
	start(tag)
	d.hasImage("v1")
	before := d.nodes[0].Wait(ref("a"), api.StateRunning).Observed.PID
	d.change(api.ServiceChange{Image: tag})
	d.hasImage("v1")
	r.Push("shop:1", imageOfVersion(t, "moved"))
	start(tag)
	revision := d.hasImage("v1").Revision
	in, err := d.c.WaitInstance(t.Context(), ref("a"), func(i *api.Instance) (bool, error) { return i.Accepts() && i.Observed.ServiceRevision >= revision, nil })
	if err != nil || in.Observed.PID != before {
		t.Fatalf("got %+v, %v; want the first program after a deploy of the same image and a reload", in, err)
	}
	if err := d.c.DeleteImageRegistry(t.Context(), r.Host, nil); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("remove the file's registry: got %v, want a conflict", err)
	}

	saved := filepath.Join(t.TempDir(), "shop.tar")
	noError(t, tarball.WriteToFile(saved, name.MustParseReference("localhost/shop"), imageOfVersion(t, "local")))
	flat, err := image.Open(t.Context(), saved, image.Options{})
	noError(t, err)
	defer flat.Close()
	pushed, directory := pushTree(t, d.c, flat.Tree).Bundle.Digest, d.push("files")
	d.change(api.ServiceChange{Image: pushed})
	d.hasImage("local")
	start(tag) // the deploy outlasts the file's image, until that changes
	d.hasImage("local")
	start(r.Push("shop:2", imageOfVersion(t, "v2")))
	d.hasImage("v2")

	for want, s := range map[string]*api.Service{
		"this is a pushed directory": {Image: directory}, "this is an image": {Command: "true", Bundle: pushed},
		"never pushed": {Image: api.DigestPrefix + strings.Repeat("0", 64)},
	} {
		if _, err := d.c.ChangeService(t.Context(), "other", api.ServiceChange{Service: s}); api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := d.c.ChangeService(t.Context(), "app", api.ServiceChange{Bundle: directory}); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("deploy a directory to an image: got %v, want a conflict", err)
	}
}
