// Package accesslog writes a line for each request.
//
// A request only queues its line. One goroutine writes, so a slow or full disk costs lines and never time.
// Several processes may write the same file, as two do during an upgrade.
package accesslog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/proxy/visit"
)

// Stdout is the Path that means standard output.
const Stdout = "stdout"

// The bounds of writing.
const (
	maxLines  = 8192    // that wait for the disk
	maxBytes  = 4 << 20 // likewise
	closeWait = 250 * time.Millisecond
	logEvery  = 5 * time.Minute
)

// Config configures [Open]. Only MaxSize may be zero.
type Config struct {
	Path       string // a file, or [Stdout]
	Format     string // common, combined, vhost_combined or json
	MaxSize    int64  // at which the file becomes Path.1; 0: never
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Log is an open access log.
type Log struct {
	cfg    Config
	format func([]byte, *visit.Visit) []byte
	lines  chan []byte
	queued atomic.Int64 // bytes in lines

	written, slow, failed prometheus.Counter
	failures              rate.Sometimes
	closing, done         chan struct{}
}

// Open opens the log. It fails for a file that can't be written, except on a full disk.
func Open(cfg Config) (*Log, error) {
	l := &Log{
		cfg: cfg, format: formats[cfg.Format], lines: make(chan []byte, maxLines),
		failures: rate.Sometimes{Interval: logEvery}, closing: make(chan struct{}), done: make(chan struct{}),
	}
	if l.format == nil {
		return nil, fmt.Errorf("open access log: unknown format %q", cfg.Format)
	}
	dropped := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tenement_access_log_dropped_total", Help: "Lines that are missing from the access log.",
	}, []string{"reason"})
	l.slow, l.failed = dropped.WithLabelValues("slow"), dropped.WithLabelValues("error")
	l.written = prometheus.NewCounter(prometheus.CounterOpts{Name: "tenement_access_log_lines_total", Help: "Lines written to the access log."})
	if err := errors.Join(cfg.Registerer.Register(dropped), cfg.Registerer.Register(l.written)); err != nil {
		return nil, fmt.Errorf("register metrics of the access log: %w", err)
	}
	out := &file{path: cfg.Path, maxSize: cfg.MaxSize}
	if err := out.open(); err != nil && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return nil, fmt.Errorf("open access log: %w; settings.access_log must name a file that ten may write", err)
	}
	go l.run(out)
	return l, nil
}

var scratch = sync.Pool{New: func() any { return new([]byte) }}

// Add queues the line of a request, or drops it if too many wait.
func (l *Log) Add(v *visit.Visit) {
	b := scratch.Get().(*[]byte)
	defer scratch.Put(b)
	*b = append(l.format((*b)[:0], v), '\n')
	if l.queued.Add(int64(len(*b))) <= maxBytes {
		select {
		case l.lines <- bytes.Clone(*b):
			return
		default:
		}
	}
	l.queued.Add(-int64(len(*b)))
	l.slow.Inc()
}

// Close writes what is queued, for a quarter of a second at most. Nothing can interrupt a write to a disk
// that hangs: the writer then ends after that write.
func (l *Log) Close() {
	close(l.closing)
	select {
	case <-l.done:
	case <-time.After(closeWait):
	}
}

func (l *Log) run(out *file) {
	defer close(l.done)
	defer out.close()
	var batch []byte
	for {
		select {
		case line := <-l.lines:
			if len(batch)+len(line) > out.batchSize() {
				batch = l.write(out, batch)
			}
			l.queued.Add(-int64(len(line)))
			if batch = append(batch, line...); len(l.lines) == 0 {
				batch = l.write(out, batch)
			}
		case <-l.closing:
			if len(l.lines) == 0 {
				return
			}
		}
	}
}

// write writes whole lines, counts them, and returns the emptied batch.
func (l *Log) write(out *file, batch []byte) []byte {
	if len(batch) == 0 {
		return batch
	}
	n, err := out.write(batch)
	l.written.Add(float64(bytes.Count(batch[:n], []byte{'\n'})))
	if err != nil {
		l.failures.Do(func() { l.cfg.Logger.Warn("lines of the access log are dropped", "error", err) })
		l.failed.Add(float64(bytes.Count(batch[n:], []byte{'\n'})))
	}
	return batch[:0]
}
