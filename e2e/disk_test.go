package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// onDisk puts the server's data directory on a file system of its own.
func (s *ten) onDisk(size string) {
	s.t.Helper()
	if os.Getuid() != 0 {
		s.t.Skip("skipped: needs root to mount a small file system")
	}
	if err := os.MkdirAll(s.dataDir, 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := syscall.Mount("none", s.dataDir, "tmpfs", 0, "mode=755,size="+size); err != nil {
		s.t.Skipf("skipped: a small file system can't be mounted: %v", err)
	}
	s.t.Cleanup(func() { // before the directory is removed, after the server has ended
		if err := syscall.Unmount(s.dataDir, syscall.MNT_DETACH); err != nil {
			s.t.Errorf("unmount: %v", err)
		}
	})
	s.t.Cleanup(s.interrupt)
}

// fill takes all free space, and more each time, and returns what gives it back.
func (s *ten) fill() (free func()) {
	s.t.Helper()
	path := filepath.Join(s.dataDir, "filler")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 1<<20); ; {
		if _, err = f.Write(block); err != nil {
			break
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		s.t.Fatal(err)
	}
	return func() {
		if err := os.Remove(path); err != nil {
			s.t.Error(err)
		}
	}
}

// TestDiskFull: on a full disk writes are refused with words that say so, reads and
// requests go on, also after a restart, and everything is well once there is space.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	s := newTen(t, appConfig("idle_timeout = 1", ""))
	s.onDisk("300m")
	s.start()
	pid := s.startedPID("spawn", "app:one")

	free := s.fill()
	_, stderr, code := s.exec("weight", "app:one", "5")
	if code == 0 || !strings.Contains(stderr, "disk") || !strings.Contains(stderr, "free") {
		t.Errorf("a write on a full disk: exit %d, %q", code, stderr)
	}
	still := func(when string) {
		t.Helper()
		if in := s.instances()["app:one"]; in == nil || in.EffectiveWeight() != 100 {
			t.Errorf("%s, reads: %+v", when, in)
		}
		for range 20 {
			s.want("one.app.localhost", "/", "one")
		}
	}
	still("on a full disk")
	s.waitState("app:one", api.StateAsleep)
	still("after a sleep")
	if err := os.WriteFile(s.config, []byte(appConfig("idle_timeout = 100", "")+"\n[service.new]\ncommand = \"true\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.terminate()
	s.start()
	still("after a restart")
	if in := s.waitState("app:one", api.StateRunning, api.StateAsleep); in.Observed.PID == pid {
		t.Errorf("it slept, and has pid %d still", pid)
	}

	free()
	s.run("weight", "app:one", "5")
	if got := s.instances()["app:one"].EffectiveWeight(); got != 5 {
		t.Errorf("weight %d, want 5", got)
	}
	// What the file declares comes into effect by itself.
	var index uint64
	for {
		var services []*api.Service
		next, err := s.local(t.Context(), "GET", "/api/services?wait=60s&index="+strconv.FormatUint(index, 10), &services)
		if err != nil {
			t.Fatal(err)
		}
		if len(services) == 2 {
			break
		}
		if next == index {
			t.Fatalf("the file's services are not declared: %d", len(services))
		}
		index = next
	}
}

// TestDiskFullOfOne: a server without a byte of room serves on, health says what it lacks, and
// it catches up once there is space.
func TestDiskFullOfOne(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, appConfig("isolation = \"process\"", ""))
	one, full := f.nodes[0], f.nodes[2]
	full.onDisk("300m")
	f.start()
	refs := []string{"app:a", "app:b", "app:c"}
	for _, ref := range refs {
		one.put("/api/instances/"+ref, api.Instance{Desired: api.DesiredRunning})
	}
	f.owners(one, refs...)
	well := func() error {
		if out, said, code := one.exec("health"); code != 0 || !strings.Contains(said, "all is well on 3 nodes") {
			return fmt.Errorf("health: exit %d:\n%s%s", code, out, said)
		}
		return nil
	}
	until(t, patience, well)

	free := full.fill()
	until(t, patience, func() error { // ten gives up what it keeps for itself
		_, err := os.Stat(filepath.Join(full.dataDir, ".ten", "raft", "reserve"))
		if err == nil {
			return errors.New("the reserve is still there")
		}
		full.fill()
		return nil
	})
	lag := func() uint64 {
		for _, m := range one.cluster().Members {
			if m.Name == "n3" {
				return m.Lag
			}
		}
		return 0
	}
	weight := 0
	until(t, patience, func() error {
		full.fill() // what logs give back, too
		weight = weight%99 + 1
		one.run("weight", "app:a", strconv.Itoa(weight))
		if got := lag(); got < 20 { // a few are under way on any server
			return fmt.Errorf("the full disk takes changes: it lags behind by %d", got)
		}
		return nil
	})
	for _, id := range []string{"a", "b", "c"} {
		full.want(id+".app.localhost", "/", id)
	}
	until(t, patience, func() error { // the probe of a busy server may come too late for one answer
		if out, _, code := one.exec("health"); code != 1 || !strings.Contains(out, "its disk is full") {
			return fmt.Errorf("health: exit %d:\n%s", code, out)
		}
		return nil
	})

	free()
	until(t, patience, well)
	until(t, patience, func() error {
		if l := lag(); l != 0 {
			return fmt.Errorf("with space again it lags behind by %d", l)
		}
		return nil
	})
}
