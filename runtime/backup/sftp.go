package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

const (
	sftpAttempts = 3
	// cancelGrace lets a cancelled call finish. The only way to end it is to cut the shared connection.
	cancelGrace = 2 * time.Second
)

// sftpHost is a storage on an SFTP server. All calls share one connection, which is made on demand.
type sftpHost struct {
	address, root string
	config        *ssh.ClientConfig

	turn    chan struct{} // guards the rest
	current *session
	closed  bool
}

type session struct {
	conn   net.Conn
	client *sftp.Client
}

func (s *session) close() {
	_ = s.conn.Close()
	_ = s.client.Close()
}

func newSFTP(t Target, u *url.URL) (storage, error) {
	config, err := sshConfig(t, u.User.Username())
	if err != nil {
		return nil, err
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22"))
	return &sftpHost{address: address, root: u.Path, config: config, turn: make(chan struct{}, 1)}, nil
}

// connect returns a session other than the broken one.
func (h *sftpHost) connect(ctx context.Context, broken *session) (_ *session, err error) {
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if h.closed {
		return nil, net.ErrClosed
	}
	if h.current != nil {
		if h.current != broken {
			return h.current, ctx.Err()
		}
		h.current.close()
	}
	if h.current, err = h.dial(ctx); errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = errSilent
	}
	return h.current, err
}

func (h *sftpHost) dial(ctx context.Context) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", h.address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	s := &session{conn: conn}
	secure, channels, requests, err := ssh.NewClientConn(conn, h.address, h.config)
	if err == nil {
		s.client, err = sftp.NewClient(ssh.NewClient(secure, channels, requests), sftp.UseConcurrentWrites(true))
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("log in as %s: %w", h.config.User, cmp.Or(ctx.Err(), err))
	}
	return s, nil
}

// call runs f, and again on a new connection if the server gave no answer.
func (h *sftpHost) call(ctx context.Context, f func(*sftp.Client) error) (err error) {
	var s *session
	for range sftpAttempts {
		if s, err = h.connect(ctx, s); err != nil {
			return err
		}
		if err = s.run(ctx, f); err == nil || answered(err) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return err
}

func (s *session) run(ctx context.Context, f func(*sftp.Client) error) error {
	done := make(chan struct{})
	defer close(done)
	defer context.AfterFunc(ctx, func() {
		select {
		case <-done:
		case <-time.After(cancelGrace):
			_ = s.conn.Close()
		}
	})()
	return f(s.client)
}

func answered(err error) bool {
	_, status := errors.AsType[*sftp.StatusError](err)
	return status || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, errUnreadable)
}

func (h *sftpHost) prepare(ctx context.Context, dir string) error {
	return h.call(ctx, func(c *sftp.Client) error { return c.MkdirAll(path.Join(h.root, dir)) })
}

func (h *sftpHost) put(ctx context.Context, name string, content []byte) error {
	file := path.Join(h.root, name)
	err := h.call(ctx, func(c *sftp.Client) error {
		temporary := path.Join(path.Dir(file), unfinished+rand.Text())
		err := upload(c, temporary, content)
		if errors.Is(err, fs.ErrNotExist) {
			_ = c.Mkdir(path.Dir(file)) // another writer may be first
			err = upload(c, temporary, content)
		}
		if err == nil {
			err = c.PosixRename(temporary, file)
		}
		if err != nil {
			_ = c.Remove(temporary)
		}
		return err
	})
	if _, vague := errors.AsType[*sftp.StatusError](err); vague {
		return fmt.Errorf("%w: check that the server has space and supports posix-rename", err)
	}
	return err
}

func upload(c *sftp.Client, file string, content []byte) error {
	f, err := c.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if version, _ := c.HasExtension("fsync@openssh.com"); version == "1" && err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

func (h *sftpHost) get(ctx context.Context, name string, limit int64) (content []byte, err error) {
	err = h.call(ctx, func(c *sftp.Client) error {
		f, err := c.Open(path.Join(h.root, name))
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // only read
		info, err := f.Stat()
		if err == nil {
			content, err = readObject(f, info.Size(), limit)
		}
		return err
	})
	return content, err
}

func (h *sftpHost) stat(ctx context.Context, name string) (size int64, err error) {
	err = h.call(ctx, func(c *sftp.Client) error {
		info, err := c.Stat(path.Join(h.root, name))
		if err == nil {
			size = info.Size()
		}
		return err
	})
	return size, err
}

func (h *sftpHost) remove(ctx context.Context, name string) error {
	return h.call(ctx, func(c *sftp.Client) error { return c.Remove(path.Join(h.root, name)) })
}

func (h *sftpHost) list(ctx context.Context, dir string, visit func(object)) error {
	var entries []fs.FileInfo
	err := h.call(ctx, func(c *sftp.Client) (err error) {
		if entries, err = c.ReadDirContext(ctx, path.Join(h.root, dir)); err != nil {
			return err
		}
		// A closed connection and the end of a listing both give io.EOF. One more answer tells them apart.
		_, err = c.Stat(h.root)
		return err
	})
	if err != nil {
		return unlessMissing(err)
	}
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		if !entry.IsDir() {
			visit(object{name, entry.Size(), entry.ModTime()})
		} else if dir == chunksDir { // nothing else has subdirectories
			if err := h.list(ctx, name, visit); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h *sftpHost) close() {
	h.turn <- struct{}{}
	defer func() { <-h.turn }()
	if h.current != nil {
		h.current.close()
	}
	h.current, h.closed = nil, true
}
