package backup

import (
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

func day(n int) time.Time { return time.Date(1999, 1, n, 12, 0, 0, 0, time.UTC) }

// save makes a backup in which each instance has its name as data. A manifest is a list in JSON.
func save(t *testing.T, r *Repository, n int, instances ...string) *Catalogue {
	l := must(r.Begin(t.Context()))
	defer l.Release(t.Context())
	put := func(text string) []chunks.ID { return must(r.PutStream(t.Context(), strings.NewReader(text))) }
	manifest := func(text string) []chunks.ID { return put(string(must(json.Marshal(put(text))))) }
	c := &Catalogue{Time: day(n), State: put("state"), Bundles: manifest("bundle")}
	for _, name := range instances {
		c.Instances = append(c.Instances, Entry{Instance: name, Picture: manifest(name)[0]})
	}
	must(l.Commit(t.Context(), c))
	return c
}

func contents(r *Repository) Contents {
	list := func(ctx context.Context, id chunks.ID) (ids []chunks.ID, err error) {
		text, err := r.Get(ctx, id)
		if err == nil {
			err = json.Unmarshal(text, &ids)
		}
		return ids, err
	}
	return Contents{list, list}
}

func TestPrune(t *testing.T) { everywhere(t, testPrune) }

func testPrune(t *testing.T, target Target) {
	ctx, r := t.Context(), create(t, target)
	check := func(c *Catalogue, want ...string) {
		t.Helper()
		if got := must(r.Check(ctx, c, contents(r))); !slices.Equal(got, want) {
			t.Fatalf("damaged are %v, want %v", got, want)
		}
	}
	first, second, third := save(t, r, 1, "a", "b"), save(t, r, 2, "b", "c"), save(t, r, 3, "d")
	is(t, r.storage.put(ctx, "chunks/00/foreign", []byte("x")), nil)
	if gone := must(r.Forget(ctx, must(ParseKeep("1")), day(3))); len(gone) > 0 {
		t.Fatalf("%v were not spared", gone)
	}
	must(r.Forget(ctx, must(ParseKeep("2d")), time.Time{}))
	is(t, errOf(r.Read(ctx, first.backup())), fs.ErrNotExist)

	l := must(r.Begin(ctx))
	is(t, errOf(r.Prune(ctx, contents(r))), ErrBusy)
	l.Release(ctx)
	during := contents(r)
	during.Bundle = func(ctx context.Context, _ chunks.ID) ([]chunks.ID, error) { return nil, errOf(r.Begin(ctx)) }
	is(t, errOf(r.Prune(ctx, during)), ErrBusy)
	check(first)

	if pruned := must(r.Prune(ctx, contents(r))); pruned.Chunks != 2 || pruned.Bytes == 0 {
		t.Errorf("pruned %+v, want the two chunks of a", pruned)
	}
	check(first, "a")
	check(second)
	check(third)

	for _, id := range []chunks.ID{chunks.Sum([]byte("b")), third.State[0], third.Instances[0].Picture} {
		is(t, r.storage.remove(ctx, chunkName(r.keyed(id))), nil)
	}
	check(second, "b", "state")
	is(t, errOf(r.Prune(ctx, contents(r))), chunks.ErrMissing)
	is(t, errOf(r.Get(ctx, chunks.Sum([]byte("d")))), nil)
}

// skewed is a directory whose clock is a day behind the test's.
type skewed struct {
	directory
	down atomic.Bool
}

func (s *skewed) put(ctx context.Context, name string, content []byte) error {
	if s.down.Load() {
		return fs.ErrPermission
	}
	if err := s.directory.put(ctx, name, content); err != nil {
		return err
	}
	return os.Chtimes(s.path(name), time.Time{}, time.Now().AddDate(0, 0, -1))
}

func TestLockOverTime(t *testing.T) {
	must(chunks.Pack([]byte{1}).Unpack()) // the shared codecs make their channels outside the bubble
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), &skewed{directory: directory(t.TempDir())}
		r := create(t, Target{URL: string(s.directory)})
		r.storage = s
		pass := func(d time.Duration, down bool) {
			s.down.Store(down)
			time.Sleep(d + time.Second)
			s.down.Store(false)
		}
		save(t, r, 1, "a")
		is(t, s.put(ctx, path.Join(chunksDir, "00", unfinished+"x"), nil), nil)
		l := must(r.Begin(ctx))
		defer l.Release(ctx)
		pass(2*renewEvery, true)
		pass(staleAfter, false)
		is(t, errOf(r.Prune(ctx, contents(r))), ErrBusy)
		is(t, l.confirm(ctx), nil)

		pass(trustFor, true)
		is(t, errOf(l.Commit(ctx, &Catalogue{Time: day(2)})), errLockLost)
		is(t, errOf(r.Prune(ctx, contents(r))), ErrBusy)
		pass(staleAfter-trustFor, false)
		if pruned := must(r.Prune(ctx, contents(r))); pruned.Chunks != 1 {
			t.Errorf("pruned %+v, want the unfinished file", pruned)
		}

		removed := must(r.Begin(ctx))
		defer removed.Release(ctx)
		is(t, s.remove(ctx, removed.name), nil)
		pass(renewEvery, false)
		is(t, errOf(removed.Commit(ctx, &Catalogue{Time: day(2)})), errLockLost)
	})
}

func TestKeep(t *testing.T) {
	// A number is a day since 1999, negative for an incomplete backup. Day 4 is a Monday, and day 400 is today.
	for _, c := range []struct {
		rule       string
		have, drop []int
	}{
		{"2", []int{1, 2, 3}, []int{1}},
		{"2h", []int{1, 2, 3}, []int{1}},
		{"3d", []int{1, 2, 30, 90}, []int{1}},
		{"2w", []int{2, 3, 4, 10}, []int{2, 4}},
		{"2d 2m", []int{1, 40, 41, 70, 71, 72}, []int{1, 40, 70}},
		{"2y", []int{1, 365, 366}, []int{1}},
		{"1d", []int{1, 2, -3, -4}, []int{1, -3}},
		{"2m", []int{1, 2, -3, -4, 40}, []int{1, -3}},
		{"1", []int{1, 2, 900}, []int{1}},
		{"1", nil, nil},
	} {
		backups := func(days []int) (all []Backup) {
			for _, n := range days {
				all = append(all, Backup{day(max(n, -n)), n > 0})
			}
			return all
		}
		if got := must(ParseKeep(c.rule)).surplus(backups(c.have), day(400)); !slices.Equal(got, backups(c.drop)) {
			t.Errorf("%q of %v drops %v, want %v", c.rule, c.have, got, c.drop)
		}
		if got := (Keep{}).surplus(backups(c.have), day(400)); got != nil {
			t.Errorf("no rule drops %v", got)
		}
	}
	for _, rule := range []string{"", "d", "0d", "-1d", "+1d", "7dd", "7s", "7d,4w", "10000"} {
		if _, err := ParseKeep(rule); err == nil {
			t.Errorf("the rule %q is accepted", rule)
		}
	}
}
