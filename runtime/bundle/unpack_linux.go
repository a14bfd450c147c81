package bundle

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Destination says where and how a bundle is unpacked.
type Destination struct {
	// Dir must not exist. Only the caller may be able to write to its parent.
	Dir string
	// Pool is a directory of files by content, on the same file system. With a pool the tree's files
	// are read-only hard links that trees share. Without one they are writable copies.
	Pool string
	// KeepFree has to stay free on the store's disk.
	KeepFree api.Size
}

// unfinished ends the name of a directory that is being unpacked.
const unfinished = ".unfinished"

// Unpack writes the bundle's tree, and checks each file that it writes. The directory appears whole
// or not at all, after a power cut too. One call at a time may have the same directory.
func (s *Stored) Unpack(ctx context.Context, to Destination) error {
	entries, err := s.entries()
	if err != nil {
		return err
	}
	u := unpacker{dir: filepath.Clean(to.Dir) + unfinished, pool: to.Pool, contents: stream{store: s.store, pieces: s.contents}}
	if err := os.RemoveAll(u.dir); err != nil {
		return err
	}
	pooled, need := u.survey(entries)
	if _, err := s.store.Room(need, chunks.Limits{KeepFree: to.KeepFree}); err != nil {
		return err
	}
	defer os.RemoveAll(u.dir) //nolint:errcheck // usually it has been renamed
	if err = u.write(ctx, entries, pooled); err == nil {
		err = u.sync()
	}
	if err == nil {
		u.fillPool()
		err = durable.Rename(u.dir, to.Dir)
	}
	return chunks.WriteError("write files", err)
}

type unpacker struct {
	dir, pool string
	contents  stream
	made      []*entry // the directories, and the files that did not come from the pool
}

func (u *unpacker) path(e *entry) string { return u.dir + "/" + e.path }

func (u *unpacker) poolPath(e *entry) string {
	if e.perm != 0 { // hard links share mode and time
		return fmt.Sprintf("%s/%s-%o-%d", u.pool, e.sum.Hex(), e.perm, e.modified)
	}
	return u.pool + "/" + e.sum.Hex() + string(e.kind)
}

func (u *unpacker) mode(e *entry) fs.FileMode {
	if e.perm != 0 {
		return e.fileMode()
	}
	mode := fs.FileMode(0o444)
	if e.kind != kindFile {
		mode |= 0o111
	}
	if u.pool == "" || e.kind == kindDir {
		mode |= 0o200
	}
	return mode
}

// survey returns which entries the pool has, and the space that the others need.
func (u *unpacker) survey(entries []entry) (pooled []bool, need int64) {
	pooled = make([]bool, len(entries))
	for i := range entries {
		e := &entries[i]
		if foreign(entries, e) {
			continue
		}
		if u.pool != "" && e.isFile() {
			info, err := os.Lstat(u.poolPath(e))
			pooled[i] = err == nil && u.matches(e, info)
		}
		if !pooled[i] {
			need += chunks.OnDisk(e.size)
		}
	}
	return pooled, need
}

// matches reports whether a file has the size, the mode and the time that it was unpacked with.
func (u *unpacker) matches(e *entry, info fs.FileInfo) bool {
	return untouched(info) && info.Size() == e.size && info.Mode() == u.mode(e) && (e.perm == 0 || info.ModTime().Unix() == e.modified)
}

// untouched reports whether a file still has the time that writeFile gave it: a whole second. A file
// that somebody has edited on the server must not reach the next bundle's tree.
func untouched(info fs.FileInfo) bool { return info.ModTime().Nanosecond() == 0 }

func (u *unpacker) write(ctx context.Context, entries []entry, pooled []bool) error {
	err := u.makeDir(top(entries))
	for i := 0; i < len(entries) && err == nil; i++ {
		switch e := &entries[i]; {
		case ctx.Err() != nil:
			err = ctx.Err()
		case foreign(entries, e):
			u.contents.skip(e.size)
		case e.kind == kindAlias:
			err = os.Link(u.dir+"/"+e.target, u.path(e))
		case e.kind == kindDir:
			err = u.makeDir(e)
		case e.kind == kindLink:
			err = os.Symlink(e.target, u.path(e))
		case pooled[i] && os.Link(u.poolPath(e), u.path(e)) == nil: // a file may have too many links
			u.contents.skip(e.size)
		default:
			err = u.writeFile(ctx, e)
		}
	}
	if err != nil {
		return err
	}
	return u.dateEntries()
}

func (u *unpacker) makeDir(e *entry) error {
	u.made = append(u.made, e)
	if err := os.Mkdir(u.path(e), 0o700); err != nil {
		return err
	}
	return os.Chmod(u.path(e), u.mode(e)) // whatever the umask is
}

func (u *unpacker) writeFile(ctx context.Context, e *entry) error {
	u.made = append(u.made, e)
	f, err := os.OpenFile(u.path(e), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = u.contents.copyFile(ctx, f, e); err == nil && u.pool != "" && e.perm == 0 {
		err = roundTime(f)
	}
	return errors.Join(err, f.Chmod(u.mode(e)), f.Close())
}

// roundTime rounds a file's time down to a second. A fixed time would be simpler, but web servers
// make their ETags from size and time.
func roundTime(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return os.Chtimes(f.Name(), time.Time{}, info.ModTime().Truncate(time.Second))
}

// mostSyncs is the number of files up to which syncing each is faster than syncing the file system.
const mostSyncs = 64

func (u *unpacker) sync() error {
	made, sync := u.made, unix.Fsync
	if len(made) > mostSyncs {
		made, sync = made[:1], unix.Syncfs
	}
	for _, e := range made {
		f, err := os.Open(u.path(e))
		if err != nil {
			return err
		}
		if err := errors.Join(sync(int(f.Fd())), f.Close()); err != nil {
			return fmt.Errorf("sync %s: %w", f.Name(), err)
		}
	}
	return nil
}

// fillPool offers the new files to later trees. It runs after the sync, so a power cut leaves no
// partial file in the pool. A failure costs only space.
func (u *unpacker) fillPool() {
	for _, e := range u.made {
		if u.pool != "" && e.isFile() {
			_ = os.Link(u.path(e), u.poolPath(e))
		}
	}
}

// RemoveTree removes an unpacked tree, or what a crash has left of one. A crash during the removal
// leaves nothing that looks like a whole tree.
func RemoveTree(dir string) error {
	if err := os.RemoveAll(dir + unfinished); err != nil {
		return err
	}
	if err := durable.Rename(dir, dir+unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(dir + unfinished)
}

// SweepPool removes the files of a pool that no tree has.
func SweepPool(pool string) error {
	files, err := os.ReadDir(pool)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for i := 0; i < len(files) && err == nil; i++ {
		var st syscall.Stat_t
		if path := filepath.Join(pool, files[i].Name()); syscall.Lstat(path, &st) == nil && st.Nlink == 1 {
			err = os.Remove(path)
		}
	}
	return err
}
