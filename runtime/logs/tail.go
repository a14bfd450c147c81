package logs

import (
	"bytes"
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// tailLines is enough for the stack traces of Java.
const tailLines = 300

// Tail returns the last lines that an instance has printed since a time; none if they can't be read.
// It waits at most wait for lines that are still in the spool.
func (s *Store) Tail(ctx context.Context, ref api.Ref, since time.Time, wait time.Duration) (lines []string) {
	for end := time.Now().Add(wait); s.indexing(ref) && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(2 * time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	entries, err := s.Query(ctx, api.LogQuery{Service: ref.Service, Instance: ref.ID, Limit: tailLines})
	if err != nil {
		s.cfg.Logger.Debug("last lines not read", "instance", ref.String(), "error", err)
	}
	for _, e := range entries {
		if !e.Time.Before(since) {
			lines = append(lines, e.Message)
		}
	}
	return lines
}

func (s *Store) indexing(ref api.Ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, src := range sources(ref) {
		if st := s.streams[src]; st != nil && st.queued {
			return true
		}
	}
	return false
}

// refusals are the words of the C library and of SQLite for a file that can't be written. Each begins
// with a rare byte, which makes the search fast.
var refusals = [][]byte{[]byte("-only file system"), []byte("write a readonly database"), []byte("ble to open database file")}

// noteRefusal keeps a line that complains of a read-only file. Noticing it here spares a query for
// each instance at each health check.
func (s *Store) noteRefusal(st *stream, lines []byte) {
	for _, words := range refusals {
		at := bytes.Index(lines, words)
		if at < 0 {
			continue
		}
		line, _, _ := bytes.Cut(lines[bytes.LastIndexByte(lines[:at], '\n')+1:], []byte("\n"))
		s.mu.Lock()
		st.refusal = string(line[:min(len(line), 4096)])
		s.mu.Unlock()
		return
	}
}

// Refusal returns a line in which the present run of an instance has complained of a read-only file;
// "" if there is none.
func (s *Store) Refusal(ref api.Ref) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, src := range sources(ref) {
		if st := s.streams[src]; st != nil && st.refusal != "" {
			return st.refusal
		}
	}
	return ""
}
