package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// marks is a set of instances that outlives ten: a directory with a file for each.
// An instance's mark is changed by one goroutine at a time.
type marks struct {
	dir    string
	suffix string // of the files' names; no id has a dot
	synced bool   // a mark survives a power cut, too
	// stamp returns the content of a new mark. It may be nil.
	stamp func(api.Ref) string

	mu  sync.Mutex
	all map[api.Ref]bool
}

func openMarks(dir, suffix string, synced bool) (*marks, error) {
	m := &marks{dir: dir, suffix: suffix, synced: synced, all: make(map[api.Ref]bool)}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open marks of data: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list marks of data: %w", err)
	}
	for _, entry := range entries {
		name, ok := strings.CutSuffix(entry.Name(), suffix)
		if ref, err := api.ParseRef(name); ok && err == nil {
			m.all[ref] = true
		}
	}
	return m, nil
}

func (m *marks) has(ref api.Ref) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.all[ref]
}

// fresh reports whether the instance has a mark with the present stamp.
func (m *marks) fresh(ref api.Ref) bool {
	stamp, err := os.ReadFile(m.path(ref))
	return err == nil && string(stamp) == m.stampOf(ref)
}

func (m *marks) stampOf(ref api.Ref) string {
	if m.stamp == nil {
		return ""
	}
	return m.stamp(ref)
}

func (m *marks) path(ref api.Ref) string { return filepath.Join(m.dir, ref.String()+m.suffix) }

func (m *marks) list() map[api.Ref]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.all)
}

// set marks the instance, or takes its mark away.
func (m *marks) set(ref api.Ref, marked bool) error {
	if m.has(ref) == marked {
		return nil
	}
	name := m.path(ref)
	var err error
	if marked {
		err = os.WriteFile(name, []byte(m.stampOf(ref)), 0o600)
	} else if err = os.Remove(name); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil && m.synced {
		err = durable.SyncDir(m.dir)
	}
	if err != nil {
		return fmt.Errorf("mark data of %s: %w", ref, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if marked {
		m.all[ref] = true
	} else {
		delete(m.all, ref)
	}
	return nil
}

// ephemeralMarks knows the instances whose data do not persist. An instance that is removed
// while it sleeps has neither process nor service to tell that its data should go; and when ten
// is killed between a user's stop and the removal, the next ten finishes it.
type ephemeralMarks struct {
	marked    *marks // to be removed when a user stops or removes the instance
	condemned *marks // to be removed before anything else happens to the instance
}

func openEphemeralMarks(runDir string) (e ephemeralMarks, err error) {
	dir := filepath.Join(runDir, "ephemeral")
	if e.marked, err = openMarks(dir, "", false); err == nil {
		e.condemned, err = openMarks(dir, ".condemned", false)
	}
	return e, err
}

// list returns all instances that may have data that do not persist.
func (e ephemeralMarks) list() map[api.Ref]bool {
	all := e.marked.list()
	maps.Copy(all, e.condemned.list())
	return all
}

// any reports whether the instance may have data that do not persist.
func (e ephemeralMarks) any(ref api.Ref) bool { return e.marked.has(ref) || e.condemned.has(ref) }

// removed says that the instance has no data any more.
func (e ephemeralMarks) removed(ref api.Ref) error {
	return errors.Join(e.marked.set(ref, false), e.condemned.set(ref, false))
}
