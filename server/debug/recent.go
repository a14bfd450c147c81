package debug

import (
	"log/slog"
	"slices"
	"sync"
)

const (
	recentBytes = 512 << 10
	longestLine = 16 << 10
)

// KeepRecent returns a logger that also keeps its last lines in memory, from the level Info on.
func KeepRecent(log *slog.Logger) *slog.Logger {
	r := &ring{}
	return slog.New(&keeper{Handler: slog.NewMultiHandler(log.Handler(), slog.NewJSONHandler(r, nil)), ring: r})
}

// Recent returns the last lines of a logger from [KeepRecent], in JSON. They may hold secrets.
func Recent(log *slog.Logger) []string {
	k, ok := log.Handler().(*keeper)
	if !ok {
		return nil
	}
	k.ring.mu.Lock()
	defer k.ring.mu.Unlock()
	return slices.Clone(k.ring.lines)
}

// keeper lets Recent find the ring behind a logger, and behind those that are derived from it.
type keeper struct {
	slog.Handler
	ring *ring
}

func (k *keeper) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &keeper{k.Handler.WithAttrs(attrs), k.ring}
}

func (k *keeper) WithGroup(name string) slog.Handler {
	return &keeper{k.Handler.WithGroup(name), k.ring}
}

type ring struct {
	mu    sync.Mutex
	lines []string
	size  int
}

// Write takes one line.
func (r *ring) Write(p []byte) (int, error) {
	line := `{"msg":"a line was too long to keep"}`
	if len(p) <= longestLine {
		line = string(p)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines, r.size = append(r.lines, line), r.size+len(line)
	for r.size > recentBytes {
		r.size -= len(r.lines[0])
		r.lines[0], r.lines = "", r.lines[1:]
	}
	return len(p), nil
}
