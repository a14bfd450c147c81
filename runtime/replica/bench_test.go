package replica

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

var (
	sleepers = flag.Int("sleepers", 1, "directories that BenchmarkSleep takes in turn")
	pages    = flag.Int("pages", 2560, "pages in each of them, of which a hundredth changes")
)

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSleep changes random pages that don't compress. It then loads the base, captures and saves the base.
func BenchmarkSleep(b *testing.B) {
	r, bases, roots := seeded(1), b.TempDir(), make([]*os.Root, *sleepers)
	var sent int
	count := SinkFunc(func(_ context.Context, c chunks.Chunk) error {
		sent += len(c.ID) + 4 + len(c.Packed)
		return nil
	})
	capture := func(i int) {
		base := filepath.Join(bases, fmt.Sprint(i))
		p, err := Capture(b.Context(), roots[i], count, CaptureOptions{Base: LoadBase(base), Still: stillAnyway})
		check(b, err)
		check(b, p.SaveBase(base))
	}
	for i := range roots {
		roots[i] = newRoot(b)
		for at := 0; at < *pages; at += 256 {
			check(b, writeAt(roots[i], "db", noise(r, 256*pageSize), at*pageSize))
		}
		capture(i)
	}
	sent = 0
	var changed int
	var took time.Duration
	for i := 0; b.Loop(); i = (i + 1) % len(roots) {
		for _, page := range r.Perm(*pages)[:*pages/100] {
			check(b, writeAt(roots[i], "db", noise(r, pageSize), page*pageSize))
			changed += pageSize
		}
		before := processorTime(b)
		capture(i)
		took += processorTime(b) - before
	}
	b.ReportMetric(float64(sent)/float64(changed), "sent/changed")
	b.ReportMetric(took.Seconds()*1000/float64(b.N), "cpu-ms/op")
}
