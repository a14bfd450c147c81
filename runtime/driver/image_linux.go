package driver

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// MostUserBytes bounds what is read of an image's /etc/passwd and /etc/group.
const MostUserBytes = 1 << 20

// OpenIn opens a path as a program sees it that has root as its root directory.
func OpenIn(root, name string) (*os.File, error) {
	top, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: root, Err: err}
	}
	defer unix.Close(top) //nolint:errcheck // only named
	how := &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	fd, err := unix.Openat2(top, name, how)
	for i := 0; errors.Is(err, unix.EAGAIN) && i < 100; i++ { // any mount or rename on the machine disturbs the way through ".."
		fd, err = unix.Openat2(top, name, how)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// ReadIn returns the beginning of a regular file that [OpenIn] finds.
func ReadIn(root, name string, most int64) (string, error) {
	f, err := OpenIn(root, name)
	if err != nil {
		return "", err
	}
	defer f.Close() //nolint:errcheck // only read
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", cmp.Or[error](err, &fs.PathError{Op: "read", Path: name, Err: fs.ErrInvalid})
	}
	b, err := io.ReadAll(io.LimitReader(f, most))
	return string(b), err
}
