package server

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// asSibling starts a process as a child of this one's parent. systemd waits only for its own children.
// It would kill any other successor right after SIGTERM, before the programs have moved.
func asSibling() *syscall.SysProcAttr {
	pidfd := -1
	return &syscall.SysProcAttr{Cloneflags: syscall.CLONE_PARENT, PidFD: &pidfd}
}

// wait returns once the successor has ended. If this process is the parent, it returns the exit status
// in brackets.
func (s *successor) wait() string {
	if s.cmd.SysProcAttr == nil {
		_ = s.cmd.Wait()
		return " (" + s.cmd.ProcessState.String() + ")"
	}
	pidfd := *s.cmd.SysProcAttr.PidFD
	defer unix.Close(pidfd)                                        //nolint:errcheck // nothing was written
	ends := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}} //nolint:gosec // a descriptor
	for {
		if _, err := unix.Poll(ends, -1); !errors.Is(err, unix.EINTR) {
			return ""
		}
	}
}
