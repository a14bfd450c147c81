package storage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestArrivalsKeepTheirQuota: a move, a failover and a restore bring the data as a plain directory.
func TestArrivalsKeepTheirQuota(t *testing.T) {
	const quota = 4 * api.MiB
	for name, size := range map[string]api.Size{"above": quota + slack/2, "above in blocks": quota - 64<<10} {
		t.Run(name, func(t *testing.T) {
			f := openImages(t)
			f.prepare(one, 0)
			must(t, os.WriteFile(f.path(one, "db"), bytes.Repeat([]byte("x"), int(size)), 0o600), os.Truncate(f.path(one, "db"), 1<<30))
			for i := range 8 {
				must(t, os.Link(f.path(one, "db"), f.path(one, fmt.Sprint("link", i))))
			}
			for i := 0; size < quota && i < 150; i++ {
				must(t, os.WriteFile(f.path(one, fmt.Sprint(i)), []byte("x"), 0o600))
			}
			f.prepare(one, quota)
			if u, err := f.Usage(t.Context(), one); err != nil || u.Enforced != api.QuotaByImage || u.Used < size {
				t.Errorf("%+v, %v; log: %s", u, err, f.log)
			}
		})
	}
}

func TestDiscard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := open(t, t.TempDir())
		expect := func(pattern string, want int) {
			t.Helper()
			if got, _ := filepath.Glob(filepath.Join(f.dir, pattern)); len(got) != want {
				t.Errorf("%s: got %v, want %d", pattern, got, want)
			}
		}
		must(t, os.MkdirAll(f.cfg.Dir, 0o700), os.MkdirAll(f.path(one, "a"), 0o700), os.MkdirAll(f.path(two, "a"), 0o700))
		must(t, f.Discard(Name(one)), f.Discard(Name(one)), f.Close())
		f = open(t, f.dir)
		defer f.Close()
		must(t, f.Discard(Name(two)))
		expect("app/*", 0)
		expect(f.discarded("*"), 2)
		time.Sleep(2 * discardAfter)
		expect(f.discarded("*"), 0)
	})
}
