// Package backup keeps encrypted chunks and catalogues in a repository: a directory, an SFTP server
// or an S3 bucket. It knows no cluster. docs/backup-format.md describes the format.
package backup

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"filippo.io/age"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	markerName = "repository"
	markerText = "tenement backups 1\n"
	chunksDir  = "chunks"
	backupsDir = "backups"
	locksDir   = "locks"

	envelope = 1 << 10 // is more than age adds to a chunk
)

var (
	// ErrNoRepository says that the target holds no repository.
	ErrNoRepository = errors.New("there is no repository: check the address, and mount a directory on every server")
	// ErrWrongKey says that the repository was made with another key.
	ErrWrongKey = errors.New("the repository has another key: give that key, or choose an empty place")

	errUnreadable = errors.New("the object is damaged")
)

// Repository is safe for concurrent use, and many servers may write to one at once.
type Repository struct {
	storage  storage
	url      string
	identity *age.X25519Identity
	nameKey  []byte
}

// NewKey returns a key for a new repository. Nothing can be read without it.
func NewKey() (string, error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return "", fmt.Errorf("make a key: %w", err)
	}
	return identity.String(), nil
}

// parseKey accepts the comments of a file from age-keygen.
func parseKey(key string) (*age.X25519Identity, error) {
	if all, err := age.ParseIdentities(strings.NewReader(strings.TrimSpace(key))); err == nil && len(all) == 1 {
		if identity, ok := all[0].(*age.X25519Identity); ok {
			return identity, nil
		}
	}
	return nil, &api.FieldError{Field: "key", Got: hidden, Want: "the repository's key: 74 characters that begin with AGE-SECRET-KEY-1"}
}

// Open opens a repository. It writes nothing.
func Open(ctx context.Context, t Target, key string) (*Repository, error) {
	return open(ctx, t, key, (*Repository).verify)
}

// Create is [Open], but makes the repository if there is none.
func Create(ctx context.Context, t Target, key string) (*Repository, error) {
	return open(ctx, t, key, func(r *Repository, ctx context.Context) error { return r.create(ctx, t) })
}

func open(ctx context.Context, t Target, key string, first func(*Repository, context.Context) error) (*Repository, error) {
	identity, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	s, err := t.storage()
	if err != nil {
		return nil, err
	}
	r := &Repository{storage: watch(s, t.URL), url: t.URL, identity: identity, nameKey: []byte(identity.String())}
	if err := first(r, ctx); err != nil {
		s.close()
		return nil, fmt.Errorf("open %s: %w", t.URL, err)
	}
	return r, nil
}

func (r *Repository) verify(ctx context.Context) error {
	text, err := r.read(ctx, markerName, envelope)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ErrNoRepository
	case wrongKey(err):
		return ErrWrongKey
	case errors.Is(err, errUnreadable):
		return fmt.Errorf("read the file %q: %w", markerName, errUnreadable)
	case err == nil && string(text) != markerText:
		return fmt.Errorf("the repository has the format %.40q: upgrade ten", text)
	}
	return err
}

func wrongKey(err error) bool {
	_, ok := errors.AsType[*age.NoIdentityMatchError](err)
	return ok
}

func (r *Repository) create(ctx context.Context, t Target) error {
	if err := r.verify(ctx); !errors.Is(err, ErrNoRepository) {
		return err
	}
	// A repository that has only lost its marker must keep its key.
	backups, err := r.list(ctx)
	if len(backups) > 0 {
		_, err = r.Read(ctx, backups[len(backups)-1])
	}
	if wrongKey(err) {
		return ErrWrongKey
	}
	if err != nil {
		return err
	}
	if outer := t.enclosing(ctx); outer != "" && len(backups) == 0 {
		return &api.FieldError{Field: "to", Got: t.URL, Want: "a place that is not inside the repository " + outer}
	}
	if err := r.storage.prepare(ctx, chunksDir); err != nil {
		return err
	}
	if err := r.write(ctx, markerName, []byte(markerText)); err != nil {
		return err
	}
	return r.verify(ctx)
}

// Close ends the connections to the storage.
func (r *Repository) Close() error {
	r.storage.close()
	return nil
}

func (r *Repository) write(ctx context.Context, name string, content []byte) error {
	sealed, err := r.seal(content)
	if err != nil {
		return err
	}
	return r.storage.put(ctx, name, sealed)
}

func (r *Repository) seal(content []byte) ([]byte, error) {
	sealed := bytes.NewBuffer(make([]byte, 0, len(content)+envelope))
	w, err := age.Encrypt(sealed, r.identity.Recipient())
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(content); err != nil {
		return nil, err
	}
	err = w.Close()
	return sealed.Bytes(), err
}

func (r *Repository) read(ctx context.Context, name string, limit int64) ([]byte, error) {
	sealed, err := r.storage.get(ctx, name, limit)
	if err != nil {
		return nil, err
	}
	// The content overwrites the part of the buffer that age has read already.
	content := bytes.NewBuffer(sealed[:0])
	plain, err := age.Decrypt(bytes.NewReader(sealed), r.identity)
	if err == nil {
		_, err = io.Copy(struct{ io.Writer }{content}, plain) // Buffer.ReadFrom would grow the buffer
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return content.Bytes(), nil
}

// keyed hides a chunk's ID, from which the storage could confirm a guess of the content.
func (r *Repository) keyed(id chunks.ID) []byte {
	mac := hmac.New(sha256.New, r.nameKey)
	mac.Write([]byte(id.Hex()))
	return mac.Sum(nil)
}

func chunkName(keyed []byte) string {
	digits := hex.EncodeToString(keyed)
	return chunksDir + "/" + digits[:2] + "/" + digits
}

// Put stores a chunk durably, and replaces a damaged copy. Somebody must hold a [Lock] from before
// Put until a catalogue needs the chunk.
func (r *Repository) Put(ctx context.Context, c chunks.Chunk) error {
	if err := r.write(ctx, chunkName(r.keyed(c.ID)), c.Packed); err != nil {
		return fmt.Errorf("write to %s: %w", r.url, err)
	}
	return nil
}

// Get returns a chunk's checked content, or [chunks.ErrMissing] or [chunks.ErrDamaged]. Any other
// error says nothing about the chunk.
func (r *Repository) Get(ctx context.Context, id chunks.ID) ([]byte, error) {
	name := chunkName(r.keyed(id))
	content, err := r.read(ctx, name, chunks.MaxFrame+envelope)
	if err == nil {
		content, err = chunks.Chunk{ID: id, Packed: content}.Unpack()
	}
	switch {
	case err == nil:
		return content, nil
	case errors.Is(err, fs.ErrNotExist):
		err = chunks.ErrMissing
	case errors.Is(err, errUnreadable), errors.Is(err, chunks.ErrDamaged):
		err = chunks.ErrDamaged
	}
	return nil, fmt.Errorf("read %s in %s: %w", name, r.url, err)
}

// Has reports whether a chunk is there, without reading it.
func (r *Repository) Has(ctx context.Context, id chunks.ID) (bool, error) {
	_, err := r.storage.stat(ctx, chunkName(r.keyed(id)))
	if unlessMissing(err) != nil {
		return false, fmt.Errorf("look for a chunk in %s: %w", r.url, err)
	}
	return err == nil, nil
}

// hasWhole reports whether a chunk is there at its full length. Some storages keep the beginning of
// an interrupted write.
func (r *Repository) hasWhole(ctx context.Context, c chunks.Chunk) bool {
	size, err := r.storage.stat(ctx, chunkName(r.keyed(c.ID)))
	if err != nil {
		return false
	}
	sealed, err := r.seal(c.Packed)
	return err == nil && size == int64(len(sealed))
}
