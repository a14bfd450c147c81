package limits

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// The freezer needs no controller, so a machine with both versions of cgroups can test it.
func TestFreeze(t *testing.T) {
	g, ref := &Groups{base: fmt.Sprint("/ten-test-freeze-", os.Getpid())}, api.Ref{Service: "a", ID: "b"}
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(dir + "/cgroup.controllers"); err == nil {
			g.mountpoint = dir
		}
	}
	if _, err := g.Freeze(t.Context(), ref); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("without a cgroup: %v", err)
	}
	if g.mountpoint == "" || os.MkdirAll(g.path(ref.String()), 0o755) != nil {
		t.Skip("this user can make no cgroup of version 2")
	}
	defer func() { _, _ = g.Remove(ref), os.Remove(g.path()) }()
	dir, err := os.Open(g.path(ref.String()))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	cmd := exec.Command("sleep", "100")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
	if err := cmd.Start(); err != nil {
		t.Skip("no program starts in a cgroup here: ", err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	expect := func(err error, file, want string) {
		t.Helper()
		if got, _ := os.ReadFile(g.path(ref.String(), file)); err != nil || !strings.Contains(string(got), want) {
			t.Fatalf("%s has %q, %v; want %q", file, got, err, want)
		}
	}
	thaw, err := g.Freeze(t.Context(), ref)
	expect(err, "cgroup.events", "frozen 1")
	expect(g.Thaw(ref), "cgroup.freeze", "0")
	if err := errors.Join(g.Remove(ref), thaw()); err != nil {
		t.Errorf("thaw after the program's end: %v", err)
	}
}
