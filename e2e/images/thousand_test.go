//go:build linux

package images

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

const siteImage = "base/site"

// diskUsage returns the MiB that the directories take together. It counts a file with several names once.
func diskUsage(t *testing.T, dirs ...string) float64 {
	blocks := map[uint64]int64{}
	for _, dir := range dirs {
		must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			var st syscall.Stat_t
			if err == nil {
				err = syscall.Lstat(path, &st)
				blocks[st.Ino] = st.Blocks
			}
			if errors.Is(err, fs.ErrNotExist) && path != dir { // the server is at work
				return nil
			}
			return err
		}))
	}
	var sum int64
	for _, n := range blocks {
		sum += n
	}
	return float64(sum) * 512 / (1 << 20)
}

// TestThousandInstances compares a thousand running instances of an image with one, and their wake with
// that of the same program from the machine.
func TestThousandInstances(t *testing.T) {
	need(t, siteImage)
	const count = 1000
	image := built[siteImage]
	root := t.TempDir()
	if out, err := image.shell(t.Context(), t.TempDir(), `cp -a . "$1"`, root).CombinedOutput(); err != nil {
		t.Fatalf("unpack: %v\n%s", err, out)
	}
	host, err := os.MkdirTemp("", "")
	must(t, err)
	must(t, errors.Join(os.Chmod(host, 0o755), os.Link(root+"/bin/busybox", host+"/busybox"), os.Link(root+"/var/www/index.html", host+"/index.html")))
	program := fmt.Sprintf("command = \"./busybox httpd -f -p 127.0.0.1:{port}\"\nworkdir = %q\n", host)
	s := serve(t, "n1", service(siteImage)+"[service.host]\n"+program+"[service.private]\nnetwork = \"private\"\n"+program)
	s.pulled("site")
	s.spawn(one("host"))
	s.spawn(one("private"))
	s.spawn(one("site"))

	own := filepath.Join(s.dataDir, ".ten")
	size := diskUsage(t, root)
	report := func(instances int) (files float64) {
		tree, data := diskUsage(t, own+"/bundles"), diskUsage(t, s.dataDir+"/site")
		t.Logf("%4d instances of %.1f MiB: tree %.1f MiB, chunks %.1f, data directories %.1f; the server's state %.1f, and all that it stores %.1f",
			instances, size, tree, diskUsage(t, own+"/chunks"), data, diskUsage(t, own+"/raft"), diskUsage(t, s.dataDir))
		return tree + data
	}
	report(1)
	var group errgroup.Group
	group.SetLimit(8)
	took := timed(func() {
		for i := range count - 1 {
			group.Go(func() error {
				id := "i" + strconv.Itoa(i)
				if _, err := s.api.Spawn(t.Context(), api.Ref{Service: "site", ID: id}); err != nil {
					return err
				}
				return s.user("site", id).request("/", "", "BusyBox answers")
			})
		}
		must(t, group.Wait())
	})
	until(t, func() error {
		list, err := s.api.Instances(t.Context(), client.InstanceQuery{Service: "site"})
		list = slices.DeleteFunc(list, func(i *api.Instance) bool { return i.Observed == nil || i.Observed.State != api.StateRunning })
		if err == nil && len(list) != count {
			err = fmt.Errorf("%d instances run, want %d", len(list), count)
		}
		return err
	})
	t.Logf("all have answered after %s", took)
	if files := report(count); files > 1.1*size {
		t.Errorf("the tree and the data directories take %.2f times the image's size, want at most 1.1", files/size)
	}
	s.compareWakes()
}

// compareWakes wakes the image and the machine's program in turns, without a pause.
func (s *server) compareWakes() {
	const turns = 101
	t := s.t
	wakes := map[string][]time.Duration{}
	for range turns {
		for _, name := range []string{"site", "host", "private"} {
			_, err := s.api.Stop(t.Context(), one(name), false)
			must(t, err)
			s.await(one(name), api.StateAsleep)
			wakes[name] = append(wakes[name], timed(func() { s.user(name, "one").get("/", "BusyBox answers") }))
		}
	}
	median := func(name string) time.Duration { return slices.Sorted(slices.Values(wakes[name]))[turns/2] }
	t.Logf("median wake: %s from the image, %s from the machine on a private network, %s on its own network",
		median("site"), median("private"), median("host"))
	if median("site") > median("host")*5/4 {
		t.Error("a wake from the image takes over a quarter longer")
	}
}
