package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// routine holds warnings of Raft about its everyday work: a leader finds out where a follower
// stands by offering entries that the follower can't take yet.
var routine = map[string]bool{
	"failed to get previous log":                 true,
	"appendEntries rejected, sending older logs": true,
	"failed to decode incoming command":          true,
}

// raftLogger hands Raft's log lines to log.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Debug, Output: io.Discard})
	l.RegisterSink(&slogSink{log: log, logged: map[string]*logged{}})
	return l
}

// quietFor is how long a message is not repeated: Raft complains several times a second about a
// peer that can't be reached.
const quietFor = 30 * time.Second

type slogSink struct {
	log *slog.Logger

	mu     sync.Mutex
	logged map[string]*logged // by message; Raft has a few dozen
}

// logged is a message that was logged.
type logged struct {
	at      time.Time
	leftOut int // times since
}

// repeats reports whether a message was logged just now, and if not, how often it was left
// out since.
func (s *slogSink) repeats(msg string) (leftOut int, repeated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	last := s.logged[msg]
	if last != nil && now.Sub(last.at) < quietFor {
		last.leftOut++
		return 0, true
	}
	if last != nil {
		leftOut = last.leftOut
	}
	s.logged[msg] = &logged{at: now}
	return leftOut, false
}

// Accept implements hclog.SinkAdapter. Raft's information is for those who debug it: elections and
// snapshots are everyday life. Raft's errors are warnings here, for they are about peers: an error
// that ends this node trips the latch.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	l := slog.LevelDebug
	if level >= hclog.Warn && !routine[msg] {
		l = slog.LevelWarn
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, l) {
		return
	}
	leftOut, repeated := s.repeats(msg)
	if repeated && l > slog.LevelDebug {
		return
	}
	attrs := make([]any, 0, len(args)+4)
	attrs = append(attrs, "component", name)
	if leftOut > 0 {
		attrs = append(attrs, "left_out", leftOut)
	}
	for _, a := range args {
		switch a := a.(type) {
		case hclog.Format:
			attrs = append(attrs, fmt.Sprintf(a[0].(string), a[1:]...))
		case slog.Level, string, int, uint64, error, bool:
			attrs = append(attrs, a)
		default:
			attrs = append(attrs, fmt.Sprint(a))
		}
	}
	s.log.Log(ctx, l, msg, attrs...)
}
