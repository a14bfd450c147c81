//go:build linux

package images

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// The program's first start stores something and never ends. Its second finds data, and serves.
func TestFirstStartCutShort(t *testing.T) {
	if need(t, "node"); !all {
		t.Skip("make test-images runs it")
	}
	toml := func(first string) string {
		return service("node", `writable = ["/data"]`, "startup_timeout = 2", `health_command = "none"`, `command = "sh"`, fmt.Sprintf(
			`args = ["-c", "test -e /data/a || { echo a > /data/a; %s; }; exec node -e 'http.createServer().listen(process.env.PORT)'"]`, first))
	}
	s, ref := serve(t, "a", toml("sleep 1000")), one("node")
	s.pulled("node")
	const advice = "'ten rm --data node:one'"
	if _, err := s.api.Spawn(t.Context(), ref); err == nil || !strings.Contains(err.Error(), advice) || !strings.Contains(err.Error(), "listens on no port") {
		t.Fatalf("the first start: %v", err)
	}
	ten := func(args ...string) string {
		out, err := exec.Command(os.Getenv(tenVariable), append(args, "--data-dir", s.dataDir)...).CombinedOutput()
		if err != nil {
			t.Fatalf("ten %s: %v\n%s", args, err, out)
		}
		return string(out)
	}
	until(t, func() error {
		i, err := s.api.Instance(t.Context(), ref)
		if err == nil && (i.State() != api.StateRunning || !strings.Contains(i.Observed.Reason, advice) || !strings.Contains(s.logs("node"), advice)) {
			err = fmt.Errorf("the second start: %+v\n%s", i.Observed, s.logs("node"))
		}
		return err
	})
	if got := ten("history", "node:one"); !strings.Contains(got, "half made") {
		t.Errorf("the history:\n%s", got)
	}
	ten("rm", "--data", "--yes", "node:one")
	s.reload(toml("true"))
	s.spawn(ref)
	if got := s.await(ref, api.StateRunning).Observed.Reason; strings.Contains(got, advice) {
		t.Errorf("on new data: %s", got)
	}
}
