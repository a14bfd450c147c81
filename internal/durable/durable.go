// Package durable writes files that must survive. After a crash or a power cut at any moment a file
// is the old one or the new one, never a part of it. A crash may leave a file named .new-* beside
// it.
package durable

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteFile is [Write] for content that is at hand.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	return Write(path, mode, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// Write replaces the file at path by what the function write writes. The file is on disk when Write
// returns. If anything fails, the former file stays.
func Write(path string, mode fs.FileMode, write func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if pe, ok := errors.AsType[*fs.PathError](err); ok { // it has the name of the temporary file
		return &fs.PathError{Op: "create", Path: path, Err: pe.Err}
	}
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = f.Close()
			_ = os.Remove(f.Name())
		}
	}()
	if err := write(f); err != nil {
		return err
	}
	if err := f.Chmod(mode); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return Rename(f.Name(), path)
}

// Rename is [os.Rename] within a directory. The change is on disk when it returns.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// SyncDir puts the names in a directory on disk: what was created, renamed or removed there.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	defer d.Close() //nolint:errcheck // only read
	if err := syncNames(d); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}
