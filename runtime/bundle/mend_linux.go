package bundle

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Mend restores the entries of a tree with a pool that are missing or were changed, and returns their
// number. It judges a file by size, mode and time. It works in place, because programs have the
// directory mounted. One call of Mend or Unpack at a time may have the same directory.
func (s *Stored) Mend(ctx context.Context, to Destination) (mended int, err error) {
	entries, err := s.entries()
	if err != nil {
		return 0, err
	}
	tree := unpacker{dir: filepath.Clean(to.Dir), pool: to.Pool}
	to.Dir = tree.dir + unfinished // RemoveTree takes what a crash leaves there
	spare := unpacker{dir: to.Dir + "/tree"}
	defer os.RemoveAll(to.Dir) //nolint:errcheck // the next call removes it too
	unpacked := false
	for i := range entries {
		e := &entries[i]
		if foreign(entries, e) || tree.intact(e) {
			continue
		}
		if e.kind == kindAlias { // its file is mended by now
			if err := errors.Join(os.RemoveAll(tree.path(e)), os.Link(tree.dir+"/"+e.target, tree.path(e))); err != nil {
				return mended, chunks.WriteError("mend files", err)
			}
			mended++
			continue
		}
		if !unpacked {
			if err := errors.Join(os.RemoveAll(to.Dir), os.Mkdir(to.Dir, 0o700)); err != nil {
				return 0, chunks.WriteError("mend files", err)
			}
			if err := s.Unpack(ctx, Destination{Dir: spare.dir, Pool: to.Pool, KeepFree: to.KeepFree}); err != nil {
				return 0, err
			}
			unpacked = true
		}
		if err := replace(tree.path(e), spare.path(e)); err != nil {
			return mended, chunks.WriteError("mend files", err)
		}
		mended++
	}
	return mended, nil
}

// intact reports whether an entry looks as it was unpacked. The listing has parents first, so Mend has
// replaced any link on the way to it.
func (u *unpacker) intact(e *entry) bool {
	if e.kind == kindAlias {
		return u.aliasIntact(e)
	}
	if e.kind == kindLink {
		target, err := os.Readlink(u.path(e))
		return err == nil && target == e.target
	}
	info, err := os.Lstat(u.path(e))
	if e.kind == kindDir {
		return err == nil && info.IsDir()
	}
	return err == nil && u.matches(e, info)
}

// replace moves good to path. A file that replaces a file is never missing in between.
func replace(path, good string) error {
	err := os.Rename(good, path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(path), os.Rename(good, path))
}
