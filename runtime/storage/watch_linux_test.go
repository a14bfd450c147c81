package storage

import (
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenement-fleet/tenement/api"
)

// TestWatch: a quota is warned of once at 80 % and once when it is used up, whoever enforces
// it; a changed one reaches an instance that runs; what has stored nothing costs nothing.
func TestWatch(t *testing.T) {
	eachMethod(t, func(t *testing.T, f *fixture) {
		hard, soft := bounded(10*api.MiB), bounded(10*api.MiB)
		soft.Name, soft.StorageQuotaSoft = "soft", true
		lax := api.Ref{Service: "soft", ID: "one"}
		must(t, f.Prepare(t.Context(), one, hard), f.Prepare(t.Context(), lax, soft))
		marks := map[api.Ref]fullness{}
		look := func() (warnings int) {
			f.log.Reset()
			marks = f.lookAtAll(t.Context(), func(yield func(api.Assignment) bool) {
				_ = yield(api.Assignment{Instance: &api.Instance{Service: "app", ID: "one"}, Service: hard}) &&
					yield(api.Assignment{Instance: &api.Instance{Service: "soft", ID: "one"}, Service: soft}) &&
					yield(api.Assignment{Instance: &api.Instance{Service: "app", ID: "two"}, Service: hard})
			}, marks)
			return strings.Count(f.log.String(), "level=WARN")
		}
		write := func(size api.Size) {
			for _, ref := range []api.Ref{one, lax} {
				must(t, os.WriteFile(f.path(ref, "f"), []byte(strings.Repeat("x", int(size))), 0o600))
			}
		}
		for _, step := range []struct {
			size     api.Size
			warnings int
		}{{api.MiB, 0}, {9 * api.MiB, 2}, {9 * api.MiB, 0}, {10*api.MiB - 32*api.KiB, 2}, {api.MiB, 0}, {9 * api.MiB, 2}} {
			write(step.size)
			if got := look(); got != step.warnings {
				t.Errorf("%d warnings at %s, want %d: %s", got, step.size, step.warnings, f.log)
			}
			if got := f.Full(lax); got != 0 {
				t.Errorf("at %s a quota of %s that nothing enforces is full", step.size, got)
			}
			if got, full := f.Full(one), step.size > 9*api.MiB; full && got != 10*api.MiB || !full && got != 0 {
				t.Errorf("at %s the quota that is full is %s", step.size, got)
			}
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(&f.measured)
		if n, err := testutil.GatherAndCount(registry); n != 4 || err != nil {
			t.Errorf("%d metrics, %v", n, err)
		}
		if f.method == api.QuotaByProject { // an image grows in use only with CAP_SYS_RESOURCE
			hard = bounded(20 * api.MiB)
			look()
			if c, err := f.count(t.Context(), Name(one)); err != nil || c.quota != 20*api.MiB {
				t.Errorf("counted %+v, %v", c, err)
			}
		}
	})
}
