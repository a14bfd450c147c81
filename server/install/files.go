package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/internal/durable"
)

// killWait bounds how long killed processes may take to be gone.
const killWait = 30 * time.Second

// change does the part of a step that changes files.
func (s *Step) change(ctx context.Context) (undo, error) {
	switch s.Do {
	case Directory:
		return makeDirectory(s.Path)
	case Write:
		return replace(s.Path, []byte(s.Text), s.mode())
	case Copy:
		text, err := os.ReadFile(s.From)
		if err != nil {
			return nil, err
		}
		return replace(s.Path, text, s.mode())
	case Remove:
		return remove(s.Path)
	case Purge:
		return nil, purge(s.Path)
	case Kill:
		return nil, kill(ctx, s.Path)
	default:
		return nil, fmt.Errorf("unknown action %q", s.Do)
	}
}

func (s *Step) mode() fs.FileMode { return cmp.Or(fs.FileMode(s.Mode), 0o644) }

// makeDirectory makes a directory and the missing ones above it. Its undo removes these.
func makeDirectory(path string) (undo, error) {
	var missing []string
	for dir := path; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	back := func(context.Context) error {
		for _, dir := range missing {
			_ = os.Remove(dir) // fails if somebody has put something into it
		}
		return nil
	}
	return back, os.MkdirAll(path, 0o755) //nolint:gosec // instances' users pass through it
}

// replace writes a file whole or not at all. Its undo restores the former file.
func replace(path string, text []byte, mode fs.FileMode) (undo, error) {
	unmake, err := makeDirectory(filepath.Dir(path))
	if err != nil {
		return unmake, err
	}
	restore, err := before(path)
	if err != nil {
		return unmake, err
	}
	back := func(ctx context.Context) error {
		if err := restore(ctx); err != nil {
			return err
		}
		return unmake(ctx)
	}
	return back, durable.WriteFile(path, text, mode)
}

func remove(path string) (undo, error) {
	restore, err := before(path)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return restore, nil
}

// before returns an undo that restores the present file, or its absence.
func before(path string) (undo, error) {
	fi, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return func(context.Context) error {
			if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		}, nil
	}
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return func(context.Context) error {
		now, err := os.Stat(path)
		if err == nil && os.SameFile(now, fi) {
			return nil // it was not replaced: the disk was full, for instance
		}
		return durable.WriteFile(path, text, fi.Mode().Perm())
	}, nil
}

// purge removes a directory with its contents. It unmounts what is mounted there and leaves that
// alone.
func purge(path string) error {
	path, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := unmountBelow(path); err != nil {
		return err
	}
	err = os.RemoveAll(path)
	if left, readErr := os.ReadDir(path); readErr == nil && len(left) == 0 {
		return nil // a file system of its own is mounted there
	}
	return err
}

// kill ends every process of a control group and of the groups below it. It returns once they are
// gone.
func kill(ctx context.Context, group string) error {
	err := os.WriteFile(filepath.Join(group, "cgroup.kill"), []byte("1"), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // systemd has removed the group, as it does with empty ones
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	for {
		events, err := os.ReadFile(filepath.Join(group, "cgroup.events"))
		if errors.Is(err, fs.ErrNotExist) || strings.Contains(string(events), "populated 0") {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
