package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// notes is a directory with a JSON file for each instance, and its copy in memory.
type notes[T any] struct {
	dir     string
	subject string // for errors

	mu  sync.Mutex
	all map[api.Ref]T
}

// openNotes reads all notes. A damaged note counts as the zero T.
func openNotes[T any](dir, subject string) (*notes[T], error) {
	n := &notes[T]{dir: dir, subject: subject, all: make(map[api.Ref]T)}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open notes of %s: %w", subject, err)
	}
	refs, err := refsIn(dir)
	if err != nil {
		return nil, fmt.Errorf("list notes of %s: %w", subject, err)
	}
	for _, ref := range refs {
		b, err := os.ReadFile(filepath.Join(dir, ref.String()))
		if err != nil {
			return nil, fmt.Errorf("read note of %s: %w", subject, err)
		}
		var note, zero T
		if json.Unmarshal(b, &note) != nil {
			note = zero
		}
		n.all[ref] = note
	}
	return n, nil
}

// refsIn returns the instances after which files in a directory are named.
func refsIn(dir string) (refs []api.Ref, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if ref, err := api.ParseRef(e.Name()); err == nil {
			refs = append(refs, ref)
		}
	}
	return refs, err
}

func (n *notes[T]) get(ref api.Ref) (T, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	note, ok := n.all[ref]
	return note, ok
}

func (n *notes[T]) list() map[api.Ref]T {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.all)
}

// set puts a note on disk, where it survives a power cut.
func (n *notes[T]) set(ref api.Ref, note T) error {
	b, err := json.Marshal(note)
	if err == nil {
		err = durable.WriteFile(filepath.Join(n.dir, ref.String()), b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note %s: %w", n.subject, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all[ref] = note
	return nil
}

func (n *notes[T]) remove(ref api.Ref) error {
	if err := errors.Join(removeFile(filepath.Join(n.dir, ref.String())), durable.SyncDir(n.dir)); err != nil {
		return fmt.Errorf("remove note of %s: %w", n.subject, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.all, ref)
	return nil
}

func removeFile(name string) error {
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
