//go:build linux

package images

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// ten runs a command of the binary against the server, and returns what it prints.
func (s *server) ten(args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), os.Getenv(tenVariable), args...)
	cmd.Env = []string{"TENEMENT_DATA_DIR=" + s.dataDir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("ten %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// TestCommandsBesideAProgram has a health command and 'ten exec' share the files of a running program,
// and follows its writable layer to its end.
func TestCommandsBesideAProgram(t *testing.T) {
	need(t, "nginx")
	t.Parallel()
	s, ref := serve(t, "n1", service("nginx", `writable_root = true`, `writable = ["/kept"]`, `rollout.trial = 0`, `health_interval = "100ms"`,
		`health_command = "if test -e /dev/shm/sick; then echo 'error: feeling sick'; exit 1; fi"`)), one("nginx")
	s.pulled("nginx")
	s.spawn(ref)
	until(t, func() error { // or the failed check would halt its rollout
		svc, err := s.api.Service(t.Context(), ref.Service)
		if err == nil && svc.Rollout != nil {
			err = errors.New("it is still on trial")
		}
		return err
	})
	s.ten("exec", ref.String(), "--", "sh", "-c", "echo layer >/etc/note; echo data >/kept/note; touch /dev/shm/sick")
	until(t, func() error {
		in, err := s.api.Instance(t.Context(), ref)
		if err == nil && (in.Observed.Restarts != 1 || in.Observed.State != api.StateRunning) {
			err = fmt.Errorf("got %+v, want one restart for its health", in.Observed)
		}
		return err
	})
	if history := s.ten("history", ref.String()); !strings.Contains(history, "feeling sick") {
		t.Errorf("the history does not say why:\n%s", history)
	}
	if got := s.ten("exec", ref.String(), "--", "cat", "/etc/note", "/kept/note"); got != "layer\ndata" {
		t.Errorf("after the restart it has %q", got)
	}

	s.ten("stop", ref.String())
	s.await(ref, api.StateAsleep)
	s.ten("rm", ref.String())
	data := filepath.Join(s.dataDir, ref.Service, ref.ID)
	until(t, func() error {
		if _, err := os.Stat(data + "/.ten-layer"); !errors.Is(err, fs.ErrNotExist) {
			return errors.New("the layer outlasts its instance")
		}
		return nil
	})
	if _, err := os.Stat(data + "/kept/note"); err != nil {
		t.Errorf("its data went with the layer: %v", err)
	}
}
