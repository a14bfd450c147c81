//go:build linux

package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

const patience = 3 * time.Minute // for any one step

var servers atomic.Int32

// server is a running ten serve on an address of its own.
type server struct {
	t           *testing.T
	ip, dataDir string
	api         *client.Client
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// until waits until try succeeds.
func until(t *testing.T, try func() error) {
	t.Helper()
	tick, end := time.Tick(20*time.Millisecond), time.After(patience)
	for err := try(); err != nil; err = try() {
		select {
		case <-tick:
		case <-end:
			t.Fatal(err)
		}
	}
}

// service returns the table of a service that is called as its image.
func service(image string, lines ...string) string {
	return fmt.Sprintf("[service.%s]\nimage = \"%s/%s\"\n%s\n", filepath.Base(image), registryAddr, image, strings.Join(lines, "\n"))
}

func one(service string) api.Ref { return api.Ref{Service: service, ID: "one"} }

// serve runs a server until the test ends.
func serve(t *testing.T, name, toml string, flags ...string) *server {
	t.Helper()
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long for sockets
	must(t, err)
	must(t, errors.Join(os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(toml), 0o600)))
	s := &server{t: t, ip: fmt.Sprintf("127.0.1.%d", servers.Add(1)), dataDir: filepath.Join(dir, "data")}
	s.api, err = client.New(client.Config{Endpoints: []string{"unix://" + filepath.Join(s.dataDir, "ten.sock")}, Timeout: patience})
	must(t, err)
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	ctx, interrupt := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, os.Getenv(tenVariable), append([]string{"serve", "--bind", s.ip, "--node-name", name, "--data-dir", s.dataDir}, flags...)...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, log, log
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, patience
	t.Cleanup(func() {
		if t.Failed() {
			printed, _ := os.ReadFile(log.Name())
			t.Logf("%s printed:\n%s\nits programs printed:\n%s", name, printed[max(0, len(printed)-3000):], s.logs(""))
		}
		interrupt()
		_ = cmd.Wait() // it was interrupted
		s.api.Close()
		log.Close()
		os.RemoveAll(dir)
	})
	must(t, cmd.Start())
	until(t, func() error { _, err := s.api.Cluster(t.Context()); return err })
	return s
}

// logs returns the last lines of a service's programs, or of all programs.
func (s *server) logs(service string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	entries, err := s.api.Logs(ctx, api.LogQuery{Service: service, Limit: 60})
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	for _, e := range entries {
		fmt.Fprintln(&text, e.Message)
	}
	return text.String()
}

// pulled waits until the cluster has the image of a service.
func (s *server) pulled(service string) {
	s.t.Helper()
	until(s.t, func() error {
		svc, err := s.api.Service(s.t.Context(), service)
		if err != nil || !svc.Unbuilt() {
			return err
		}
		if why := svc.Halted(); why != "" {
			s.t.Fatal(why)
		}
		return fmt.Errorf("%s is not pulled: %+v", service, svc.Rollout)
	})
}

// spawn returns when the instance accepts connections.
func (s *server) spawn(ref api.Ref) {
	s.t.Helper()
	_, err := s.api.Spawn(s.t.Context(), ref)
	must(s.t, err)
	s.await(ref, api.StateRunning)
}

func (s *server) await(ref api.Ref, state api.State) *api.Instance {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	i, err := s.api.WaitInstance(ctx, ref, func(i *api.Instance) (bool, error) {
		if o := i.Observed; o != nil && (o.State == api.StateFailed || o.State == api.StateBackoff) {
			return false, errors.New(o.Reason)
		}
		return i.Observed != nil && i.Observed.State == state, nil
	})
	if err != nil {
		s.t.Fatalf("%s is not %s: %v", ref, state, err)
	}
	return i
}

// reload gives the server another tenement.toml.
func (s *server) reload(toml string) {
	s.t.Helper()
	must(s.t, os.WriteFile(filepath.Join(s.dataDir, "..", "tenement.toml"), []byte(toml), 0o600))
	if out, err := exec.Command(os.Getenv(tenVariable), "reload", "--data-dir", s.dataDir).CombinedOutput(); err != nil {
		s.t.Fatalf("ten reload: %v\n%s", err, out)
	}
}

func timed(do func()) time.Duration {
	begin := time.Now()
	do()
	return time.Since(begin)
}

// memory returns the proportional set size, in KiB, of the processes on the private network of pid.
func memory(pid int) int {
	network, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	processes, _ := filepath.Glob("/proc/[0-9]*")
	sum := 0
	for _, p := range processes {
		if other, _ := os.Readlink(p + "/ns/net"); other == network {
			sizes, _ := os.ReadFile(p + "/smaps_rollup")
			if _, rest, ok := strings.Cut(string(sizes), "\nPss:"); ok {
				size, _ := strconv.Atoi(strings.Fields(rest)[0])
				sum += size
			}
		}
	}
	return sum
}
