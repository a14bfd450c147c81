package proc

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Open returns a pidfd of a process. The error is [os.ErrProcessDone] if no process has that pid.
func Open(pid int) (int, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	switch {
	// The number may be a thread's by now. Older kernels then answer EINVAL, newer ones ENOENT.
	case errors.Is(err, unix.ESRCH), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOENT):
		return -1, os.ErrProcessDone
	case err != nil:
		return -1, fmt.Errorf("open pidfd: %w", err)
	}
	return fd, nil
}
