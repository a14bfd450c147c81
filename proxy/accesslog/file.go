package accesslog

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// The sizes of single writes. A pipe keeps two processes' writes apart only up to PIPE_BUF.
const (
	fileBatch = 64 << 10
	pipeBatch = 4096
)

// lockSlack is how far a file may outgrow its size while somebody else has its lock.
const lockSlack = 1 << 20

// file is where the lines go. It follows its path when another process renames or removes the file.
type file struct {
	path    string
	maxSize int64

	f    *os.File    // nil after a failure to open
	info os.FileInfo // of f; nil unless f is a regular file that path names
	torn bool        // the last write ended within a line
}

func (o *file) open() (err error) {
	o.close()
	if o.path == Stdout {
		// Go ends the process when a write to descriptor 1 finds no reader. With a copy the write only fails.
		fd, err := unix.FcntlInt(1, unix.F_DUPFD_CLOEXEC, 3)
		if err != nil {
			return fmt.Errorf("open standard output: %w", err)
		}
		o.f = os.NewFile(uintptr(fd), Stdout)
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(o.path), 0o750); err != nil {
		return err
	}
	// O_NONBLOCK makes a named pipe without a reader an error instead of a wait.
	o.f, err = os.OpenFile(o.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o640) //nolint:gosec // the group reads logs
	if err != nil {
		return err
	}
	if info, err := o.f.Stat(); err == nil && info.Mode().IsRegular() {
		o.info = info
	}
	return nil
}

func (o *file) close() {
	if o.f != nil {
		_ = o.f.Close() // each write has told its own error
	}
	o.f, o.info = nil, nil
}

func (o *file) batchSize() int {
	if o.info == nil {
		return pipeBatch
	}
	return fileBatch
}

// current returns the file's size, and whether the path still names the file.
func (o *file) current() (size int64, ok bool) {
	info, err := os.Stat(o.path)
	if err != nil {
		return 0, false
	}
	return info.Size(), os.SameFile(info, o.info)
}

// prepare opens the file that the next bytes belong in.
func (o *file) prepare(next int64) error {
	if o.f != nil && o.info == nil {
		return nil
	}
	size, ok := o.current()
	if !ok {
		if err := o.open(); err != nil || o.info == nil {
			return err
		}
		size = o.info.Size()
	}
	if o.maxSize == 0 || size == 0 || size+next <= o.maxSize {
		return nil
	}
	// The lock keeps two processes from both renaming, which would lose the full file. Closing frees it.
	if err := unix.Flock(int(o.f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil && size < o.maxSize+lockSlack {
		return nil
	}
	if _, ok := o.current(); ok {
		path, err := filepath.EvalSymlinks(o.path)
		if err == nil {
			err = os.Rename(path, path+".1")
		}
		if err != nil {
			o.close()
			return fmt.Errorf("rotate full file: %w", err)
		}
	}
	return o.open()
}

// write appends lines and returns how many bytes it has written.
func (o *file) write(lines []byte) (int, error) {
	if err := o.prepare(int64(len(lines))); err != nil {
		return 0, err
	}
	if o.torn {
		if _, err := o.f.WriteString("\n"); err != nil {
			return 0, err
		}
	}
	n, err := o.f.Write(lines)
	o.torn = n > 0 && lines[n-1] != '\n'
	return n, err
}
