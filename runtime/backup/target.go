package backup

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	dialTimeout = 15 * time.Second
	hidden      = "(hidden)"
	wantURL     = "/directory, sftp://user@host/directory or s3://bucket/prefix, without password or query"

	// unfinished begins the name of a file that is being written, as in package durable.
	unfinished = ".new-"
)

// Target says where a repository is. No credential comes from anywhere else.
type Target struct {
	// URL is /directory, file:///directory, sftp://user@host[:port]/directory or s3://bucket[/prefix].
	URL string

	// S3 needs all of these but Region.
	Endpoint, Region, AccessKey, SecretKey string

	// SFTP needs HostKey and one of the others. HostKey has a public key or a fingerprint on each line.
	HostKey, Password, PrivateKey string
}

// Validate checks the target without contacting it.
func (t Target) Validate() error {
	s, err := t.storage()
	if err == nil {
		s.close()
	}
	return err
}

// storage keeps objects under names with slashes. It is safe for concurrent use.
type storage interface {
	// prepare makes a directory and its parents. put makes only an object's own directory, so
	// chunks never go into the mount point of a missing disk.
	prepare(ctx context.Context, dir string) error
	// put creates or replaces an object atomically.
	put(ctx context.Context, name string, content []byte) error
	// get, stat and remove report a missing object with fs.ErrNotExist. remove may also succeed.
	get(ctx context.Context, name string, limit int64) ([]byte, error)
	stat(ctx context.Context, name string) (size int64, err error)
	remove(ctx context.Context, name string) error
	// list visits every object below dir, or fails. A missing directory is empty.
	list(ctx context.Context, dir string, visit func(object)) error
	close()
}

type object struct {
	name    string
	size    int64
	written time.Time // by the storage's clock
}

func (t Target) storage() (storage, error) {
	if path.IsAbs(t.URL) {
		return directory(t.URL), nil
	}
	u, ok := plainURL(t.URL)
	switch {
	case !ok:
		return nil, &api.FieldError{Field: "to", Got: hidden, Want: wantURL}
	case u.Scheme == "file" && u.Host == "" && path.IsAbs(u.Path):
		return directory(u.Path), nil
	case u.Scheme == "sftp" && u.User.Username() != "" && u.Hostname() != "" && u.Path != "":
		return newSFTP(t, u)
	case u.Scheme == "s3" && u.User == nil && !strings.Contains(u.Host, ":"):
		return newBucket(t, u)
	case strings.Contains(t.URL, "@"):
		return nil, &api.FieldError{Field: "to", Got: hidden, Want: wantURL}
	}
	return nil, &api.FieldError{Field: "to", Got: t.URL, Want: wantURL}
}

// plainURL parses a URL, and refuses the parts in which people put secrets.
func plainURL(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, false
	}
	_, password := u.User.Password()
	return u, !password && u.RawQuery == "" && u.Fragment == ""
}

// readObject reads an object of the announced size, which is negative if unknown.
func readObject(r io.Reader, size, limit int64) ([]byte, error) {
	if size < 0 {
		return io.ReadAll(io.LimitReader(r, limit))
	}
	if size > limit {
		return nil, fmt.Errorf("the object has %d bytes, want at most %d: %w", size, limit, errUnreadable)
	}
	content := make([]byte, size)
	_, err := io.ReadFull(r, content)
	return content, err
}
