package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Query returns this server's newest entries that match, oldest first.
func (s *Store) Query(ctx context.Context, q api.RecordQuery) ([]Entry, error) {
	if oldest := s.cfg.Now().Add(-s.cfg.MaxAge); q.Since.Before(oldest) {
		q.Since = oldest
	}
	var parts [][]Entry
	for c := range class(classes) {
		if q.Brief && c == routine {
			continue
		}
		found, err := s.search(ctx, c, newFilter(q))
		if err != nil {
			return nil, fmt.Errorf("read history: %w", err)
		}
		parts = append(parts, found)
	}
	return Merge(q.Limit, parts...), nil
}

// search returns the last entries of a class that match, in the order of their arrival.
func (s *Store) search(ctx context.Context, c class, f filter) (found []Entry, _ error) {
	sh := s.shelves[c]
	s.disk.Lock() // between two flushes an entry either waits, or is within a file's size
	s.mu.Lock()
	waiting, files := s.waiting[c], slices.Clone(sh.files)
	s.mu.Unlock()
	s.disk.Unlock()
	for _, e := range slices.Backward(waiting) {
		if len(found) < f.Limit && f.matches(&e) {
			found = append(found, e)
		}
	}
	for _, one := range slices.Backward(files) {
		if len(found) >= f.Limit || one.size == 0 {
			continue
		}
		text, err := os.ReadFile(sh.path(one))
		if errors.Is(err, fs.ErrNotExist) { // pruned meanwhile
			continue
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return nil, err
		}
		found = f.scan(found, text[:min(int64(len(text)), one.size)])
	}
	slices.Reverse(found)
	return found, nil
}

// filter is a query, and what the line of every match contains.
type filter struct {
	api.RecordQuery
	needles [][]byte
}

func newFilter(q api.RecordQuery) filter {
	f := filter{RecordQuery: q}
	f.Limit = limitOf(q.Limit)
	for _, name := range []string{q.ID, q.Route, q.Service, q.Node} {
		if api.ValidName(name) { // which JSON and Go quote alike
			f.needles = append(f.needles, []byte(strconv.Quote(name)))
		}
	}
	return f
}

func limitOf(asked int) int {
	if asked <= 0 {
		return api.DefaultRecordLimit
	}
	return min(asked, api.MaxRecordLimit)
}

func (f *filter) matches(e *Entry) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(f.Service, e.Service) && is(f.ID, e.ID) && is(f.Route, e.Route) &&
		(is(f.Node, e.Node) || f.Node == e.From) && f.covers(e.At)
}

func (f *filter) covers(t time.Time) bool {
	return !t.Before(f.Since) && (f.Until.IsZero() || t.Before(f.Until))
}

// scan appends the matches in a file's text, the last one first. It skips lines that are torn.
func (f *filter) scan(found []Entry, text []byte) []Entry {
	for len(text) > 0 && len(found) < f.Limit {
		start := bytes.LastIndexByte(text, '\n')
		line := text[start+1:]
		text = text[:max(start, 0)]
		if !f.mayMatch(line) {
			continue
		}
		var e Entry
		if json.Unmarshal(line, &e) == nil && f.matches(&e) {
			found = append(found, e)
		}
	}
	return found
}

// mayMatch rules out most lines without decoding them.
func (f *filter) mayMatch(line []byte) bool {
	for _, needle := range f.needles {
		if !bytes.Contains(line, needle) {
			return false
		}
	}
	rest, ok := bytes.CutPrefix(line, []byte(`{"at":"`))
	stamp, _, _ := bytes.Cut(rest, []byte(`"`))
	var at time.Time
	return ok && at.UnmarshalText(stamp) == nil && f.covers(at)
}

// Merge returns the newest entries of all parts, oldest first. Of several copies it keeps the
// earliest. The limit is that of [api.RecordQuery].
func Merge(limit int, parts ...[]Entry) []Entry {
	all := slices.Concat(parts...)
	slices.SortStableFunc(all, func(a, b Entry) int { return a.At.Compare(b.At) })
	seen := map[string]bool{}
	all = slices.DeleteFunc(all, func(e Entry) bool {
		again := seen[e.Key]
		seen[e.Key] = e.Key != ""
		return again
	})
	return all[max(0, len(all)-limitOf(limit)):]
}
