package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tenement-fleet/tenement/internal/durable"
)

// directory is a storage in the file system.
type directory string

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) prepare(_ context.Context, dir string) error {
	return os.MkdirAll(d.path(dir), 0o700)
}

func (d directory) put(_ context.Context, name string, content []byte) error {
	file := d.path(name)
	err := os.Mkdir(filepath.Dir(file), 0o700)
	if err == nil {
		err = durable.SyncDir(filepath.Dir(filepath.Dir(file)))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.WriteFile(file, content, 0o600)
}

func (d directory) get(_ context.Context, name string, limit int64) ([]byte, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return readObject(f, info.Size(), limit)
}

func (d directory) stat(_ context.Context, name string) (int64, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (d directory) remove(_ context.Context, name string) error {
	return os.Remove(d.path(name))
}

func (d directory) list(ctx context.Context, dir string, visit func(object)) error {
	return fs.WalkDir(os.DirFS(string(d)), dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return unlessMissing(err)
		}
		info, err := entry.Info()
		if err != nil {
			return unlessMissing(err)
		}
		visit(object{name, info.Size(), info.ModTime()})
		return ctx.Err()
	})
}

func (directory) close() {}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
