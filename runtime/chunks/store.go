package chunks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// Store is a directory of chunks. One process at a time may use it, from any number of goroutines.
type Store struct {
	dir string
	now func() time.Time

	mu       sync.Mutex // also orders the removal of a chunk with Has and Put
	prepared bool
	used     int64 // by stored chunks
	writing  int64 // by chunks that are being written
}

// New returns the store in a directory. It writes nothing yet, so a server starts on a full disk too.
func New(dir string, now func() time.Time) *Store { return &Store{dir: dir, now: now} }

const (
	dataDir = "data"
	pinsDir = "pins"
	tempDir = "tmp"
)

func (s *Store) path(id ID) string { return filepath.Join(s.dir, dataDir, id.Hex()) }

// list returns the entries of a subdirectory, which need not exist.
func (s *Store) list(sub string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(filepath.Join(s.dir, sub))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// prepare removes what a crash has left and counts the chunks, once. The caller holds mu.
func (s *Store) prepare() error {
	if s.prepared {
		return nil
	}
	if err := errors.Join(s.count(), os.RemoveAll(filepath.Join(s.dir, tempDir))); err != nil {
		return fmt.Errorf("open store of chunks: %w", err)
	}
	s.prepared = true
	return nil
}

// count measures the space that the chunks take. The caller holds mu.
func (s *Store) count() error {
	entries, err := s.list(dataDir)
	if err != nil {
		return err
	}
	s.used = 0
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			s.used += OnDisk(info.Size())
		}
	}
	return nil
}

// makeDirs creates the directories unless they exist. Somebody may have removed one to free space.
// The caller holds mu.
func (s *Store) makeDirs() error {
	missing := slices.DeleteFunc([]string{dataDir, pinsDir, tempDir}, func(sub string) bool {
		_, err := os.Lstat(filepath.Join(s.dir, sub))
		return err == nil
	})
	if len(missing) == 0 {
		return nil
	}
	for _, sub := range missing {
		if err := os.MkdirAll(filepath.Join(s.dir, sub), 0o700); err != nil {
			return err
		}
	}
	return errors.Join(s.count(), durable.SyncDir(s.dir), durable.SyncDir(filepath.Dir(s.dir)))
}

// Has reports whether the store has a chunk. If so, no sweep takes the chunk within [Grace].
func (s *Store) Has(id ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	path, now := s.path(id), s.now()
	info, err := os.Lstat(path)
	return err == nil && (now.Sub(info.ModTime()) < renewAfter || os.Chtimes(path, now, now) == nil)
}

// Missing returns the chunks for which [Store.Has] is false.
func (s *Store) Missing(ids []ID) (missing []ID) {
	for _, id := range ids {
		if !s.Has(id) {
			missing = append(missing, id)
		}
	}
	return missing
}

// Get returns a chunk's content, checked. It removes a damaged chunk, so that a good copy can take
// its place. The error then wraps both [ErrMissing] and [ErrDamaged].
func (s *Store) Get(id ID) ([]byte, error) {
	_, content, err := s.read(id)
	return content, err
}

func (s *Store) read(id ID) (Chunk, []byte, error) {
	packed, err := os.ReadFile(s.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrMissing
	}
	if err != nil && !errors.Is(err, syscall.EIO) { // a bad sector is damage too
		return Chunk{}, nil, fmt.Errorf("read chunk %s: %w", id, err)
	}
	c := Chunk{id, packed}
	content, err := c.Unpack()
	if err != nil {
		_, err = s.removeIf(id, func(fs.FileInfo) bool { return true })
		return Chunk{}, nil, errors.Join(fmt.Errorf("read chunk %s: %w, so %w", id, ErrDamaged, ErrMissing), err)
	}
	return c, content, nil
}

// Put checks a chunk and stores it. After a crash the chunk is whole or missing; [Store.Pin] makes
// sure that it is there. The error has [api.CodeDiskFull] if the chunk exceeds a limit.
func (s *Store) Put(c Chunk, limits Limits) error {
	if _, err := c.Unpack(); err != nil || s.Has(c.ID) {
		return err
	}
	size := OnDisk(int64(len(c.Packed)))
	if err := s.reserve(size, limits); err != nil {
		return err
	}
	temp, err := s.writeTemp(c.Packed)
	defer os.Remove(temp) //nolint:errcheck // usually it has been renamed
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing -= size
	if _, absent := os.Lstat(s.path(c.ID)); err == nil && absent != nil {
		if err = os.Rename(temp, s.path(c.ID)); err == nil {
			s.used += size
		}
	}
	return WriteError("store chunk", err)
}

// writeTemp writes a synced file with the store's time. The caller removes it, after an error too.
func (s *Store) writeTemp(content []byte) (string, error) {
	f, err := os.CreateTemp(filepath.Join(s.dir, tempDir), "")
	if err != nil {
		return "", err
	}
	if _, err = f.Write(content); err == nil {
		err = errors.Join(os.Chtimes(f.Name(), time.Time{}, s.now()), f.Sync())
	}
	return f.Name(), errors.Join(err, f.Close())
}

// putsAtOnce lets the syncs of one stream share commits of the file system's journal.
const putsAtOnce = 8

// PutStream stores the chunks of a stream; see [Chunk.AppendFrame]. The chunks before an error stay.
func (s *Store) PutStream(ctx context.Context, r io.Reader, limits Limits) error {
	puts, running := errgroup.WithContext(ctx)
	puts.SetLimit(putsAtOnce)
	var readErr error
	for readErr == nil && running.Err() == nil {
		var c Chunk
		if c, readErr = readFrame(r); readErr == nil {
			puts.Go(func() error { return s.Put(c, limits) })
		}
	}
	if err := puts.Wait(); err != nil || errors.Is(readErr, io.EOF) {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return api.Errorf(api.CodeInvalid, "read chunks: %w", readErr)
}

// GetStream writes chunks as a stream. It leaves out those that are missing or damaged.
func (s *Store) GetStream(w io.Writer, ids []ID) error {
	var frame []byte
	for _, id := range ids {
		c, _, err := s.read(id)
		if err == nil {
			frame = c.AppendFrame(frame[:0])
			_, err = w.Write(frame)
		}
		if err != nil && !errors.Is(err, ErrMissing) {
			return err
		}
	}
	return nil
}
