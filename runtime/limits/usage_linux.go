package limits

import (
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
)

// Used returns the processor time and the memory of an instance's present run. The memory leaves out
// the cached files that the kernel would drop first. ok is false if no cgroup counts both.
func (g *Groups) Used(ref api.Ref) (cpu time.Duration, memory api.Size, ok bool) {
	if g.base == "" {
		return 0, 0, false
	}
	b, err := os.ReadFile(g.path(ref.String(), "memory.current"))
	if err != nil {
		return 0, 0, false
	}
	current, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	micros, ok := proc.Numbers(g.path(ref.String(), "cpu.stat"))["usage_usec"]
	if err != nil || !ok {
		return 0, 0, false
	}
	cached := proc.Numbers(g.path(ref.String(), "memory.stat"))["inactive_file"]
	return time.Duration(micros) * time.Microsecond, api.Size(max(0, current-cached)), true
}
