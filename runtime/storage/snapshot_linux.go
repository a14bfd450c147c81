package storage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/runtime/archive"
)

// What a snapshot is made of; see DESIGN.md. Its directory has its description and one of
// the two forms of the data.
const (
	describedIn = "snapshot.json"
	clonedIn    = "data"
	archivedIn  = "data.tar.zst"

	formatClone   = "reflink"
	formatArchive = "tar.zst"
)

func (s *Store) snapshotDir(ref api.Ref) string {
	return filepath.Join(s.cfg.Dir, "snapshots", ref.Service, ref.ID)
}

// Snapshots lists the snapshots of an instance's data, oldest first.
func (s *Store) Snapshots(ref api.Ref) ([]api.DataSnapshot, error) {
	files, err := filepath.Glob(filepath.Join(s.snapshotDir(ref), "*", describedIn))
	if err != nil {
		return nil, fmt.Errorf("list snapshots of %s: %w", ref, err)
	}
	var all []api.DataSnapshot
	for _, file := range files {
		if !api.ValidName(filepath.Base(filepath.Dir(file))) {
			continue // one that was not finished
		}
		one, err := readDescription(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("list snapshots of %s: %w", ref, err)
		}
		all = append(all, one)
	}
	slices.SortFunc(all, func(a, b api.DataSnapshot) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.Name, b.Name))
	})
	return all, nil
}

func readDescription(file string) (d api.DataSnapshot, err error) {
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &d)
	}
	return d, err
}

// CreateSnapshot copies an instance's data, which nobody may change meanwhile.
func (s *Store) CreateSnapshot(ctx context.Context, ref api.Ref, name string, at time.Time) (api.DataSnapshot, error) {
	made := api.DataSnapshot{Service: ref.Service, ID: ref.ID, Name: cmp.Or(name, at.Format("20060102-150405")), CreatedAt: at}
	if !api.ValidName(made.Name) {
		return made, &api.FieldError{Field: "name", Got: made.Name, Want: "1 to 63 of a-z 0-9 _ -, the first a letter or digit"}
	}
	err := s.locked(ctx, Name(ref), func() error { return s.snapshot(ctx, ref, &made) })
	switch {
	case errors.Is(err, fs.ErrExist):
		return made, api.Errorf(api.CodeConflict, "take snapshot %s of %s: there is one of that name", made.Name, ref)
	case errors.Is(err, fs.ErrNotExist):
		return made, api.Errorf(api.CodeNotFound, "take snapshot of %s: it has stored nothing yet", ref)
	case err != nil:
		return made, fmt.Errorf("take snapshot of %s: %w", ref, err)
	}
	return made, nil
}

// snapshot makes a snapshot under another name first: one that has its own name is complete.
func (s *Store) snapshot(ctx context.Context, ref api.Ref, made *api.DataSnapshot) (err error) {
	dir := filepath.Join(s.snapshotDir(ref), made.Name)
	if _, err := os.Lstat(dir); err == nil {
		return fs.ErrExist
	}
	from, err := s.openRoot(Name(ref))
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // only read
	next := dir + newSuffix
	if err := errors.Join(os.RemoveAll(next), os.MkdirAll(next, 0o700)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(next)) }()
	if made.Size, err = s.walk(ctx, Name(ref)); err != nil {
		return err
	}
	made.Format = formatClone
	err = clone(ctx, from, filepath.Join(next, clonedIn))
	if errors.Is(err, errors.ErrUnsupported) {
		made.Format = formatArchive
		err = errors.Join(os.RemoveAll(filepath.Join(next, clonedIn)), s.compress(ctx, from, filepath.Join(next, archivedIn)))
	}
	if err != nil {
		return err
	}
	b, err := json.MarshalIndent(made, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(next, describedIn), append(b, '\n'), 0o600); err != nil {
		return err
	}
	if made.Format == formatClone {
		return publish(next, dir)
	}
	// An archive is on disk already. Requests wait, and syncing a busy file system can take seconds.
	err = durable.Rename(next, dir)
	for parent := s.snapshotDir(ref); err == nil && parent != filepath.Clean(s.cfg.Dir); {
		parent = filepath.Dir(parent)
		err = durable.SyncDir(parent)
	}
	return err
}

// publish gives a snapshot its name once all of it is on disk.
func publish(next, dir string) error {
	root, err := os.OpenRoot(next)
	if err != nil {
		return err
	}
	if err := errors.Join(syncAll(root), root.Close()); err != nil {
		return err
	}
	return durable.Rename(next, dir)
}

func clone(ctx context.Context, from *os.Root, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	to, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(archive.Clone(ctx, from, to), to.Close())
}

func (s *Store) compress(ctx context.Context, from *os.Root, file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	out, err := zstd.NewWriter(&boundedWriter{File: f, room: s.room}, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(archive.Write(ctx, out, from), out.Close(), f.Sync(), f.Close())
}

// Copies leave lowWater of free space to what the node itself writes. They look at the free space
// again after each roomEvery bytes.
const (
	lowWater  = 256 * api.MiB
	roomEvery = 8 << 20
)

func (s *Store) room() error {
	var st unix.Statfs_t
	if err := unix.Statfs(s.cfg.DataDir, &st); err != nil {
		return fmt.Errorf("measure free space: %w", err)
	}
	if free := api.Size(st.Bavail) * api.Size(st.Bsize); free < lowWater {
		return api.Errorf(api.CodeDiskFull, "%s are free, %s are kept", free, lowWater)
	}
	return nil
}

// boundedWriter stops when there is not much room left.
type boundedWriter struct {
	*os.File
	room func() error
	left int
}

// Write implements io.Writer.
func (w *boundedWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		if err := w.room(); err != nil {
			return 0, err
		}
		w.left = roomEvery
	}
	return w.File.Write(p)
}

// RestoreSnapshot replaces an instance's data by those in a snapshot, all or nothing. Nothing of the
// instance may run.
func (s *Store) RestoreSnapshot(ctx context.Context, ref api.Ref, name string, svc *api.Service) error {
	dir, err := s.findSnapshot(ref, name)
	if err != nil {
		return err
	}
	err = s.locked(ctx, Name(ref), func() error {
		if err := s.root.MkdirAll(ref.Service, 0o700); err != nil {
			return err
		}
		return s.replace(ctx, Name(ref), hardQuota(svc), func(to *os.Root) error { return s.unpack(ctx, dir, to) })
	})
	if err != nil {
		return fmt.Errorf("restore snapshot %s of %s: %w", name, ref, err)
	}
	return nil
}

// unpack fills an empty directory from a snapshot.
func (s *Store) unpack(ctx context.Context, dir string, to *os.Root) error {
	f, err := os.Open(filepath.Join(dir, archivedIn))
	if errors.Is(err, fs.ErrNotExist) {
		return s.unclone(ctx, filepath.Join(dir, clonedIn), to)
	}
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	in, err := zstd.NewReader(f, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer in.Close()
	return archive.Extract(ctx, in, to, s.room)
}

func (s *Store) unclone(ctx context.Context, dir string, to *os.Root) error {
	from, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // only read
	return archive.Copy(ctx, from, to, s.room)
}

// RemoveSnapshot removes a snapshot.
func (s *Store) RemoveSnapshot(ref api.Ref, name string) error {
	dir, err := s.findSnapshot(ref, name)
	if err != nil {
		if api.ValidName(name) { // a ten that was killed may have left half of it
			half := filepath.Join(s.snapshotDir(ref), name+newSuffix)
			return cmp.Or(s.locked(s.ctx, Name(ref), func() error { return os.RemoveAll(half) }), err)
		}
		return err
	}
	// What is half removed must not pass for a snapshot.
	err = os.RemoveAll(dir + newSuffix)
	if err == nil {
		err = durable.Rename(dir, dir+newSuffix)
	}
	if err == nil {
		err = os.RemoveAll(dir + newSuffix)
	}
	if err != nil {
		return fmt.Errorf("remove snapshot %s of %s: %w", name, ref, err)
	}
	return nil
}

func (s *Store) findSnapshot(ref api.Ref, name string) (dir string, err error) {
	dir = filepath.Join(s.snapshotDir(ref), name)
	if api.ValidName(name) {
		_, err = os.Stat(filepath.Join(dir, describedIn))
	}
	if !api.ValidName(name) || errors.Is(err, fs.ErrNotExist) {
		return "", api.Errorf(api.CodeNotFound, "find snapshot %s of %s: there is none on its node", name, ref)
	}
	if err != nil {
		return "", fmt.Errorf("find snapshot %s of %s: %w", name, ref, err)
	}
	return dir, nil
}
