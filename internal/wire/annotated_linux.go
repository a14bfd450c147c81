//go:build race || !(amd64 || arm64)

package wire

import (
	"errors"
	"syscall"
)

// These calls tell the race detector which memory the kernel touches, and that a read follows a write.

func send(fd uintptr, p []byte) (int, syscall.Errno) { return transfer(syscall.Write, fd, p) }

func receive(fd uintptr, p []byte) (int, syscall.Errno) { return transfer(syscall.Read, fd, p) }

func transfer(call func(int, []byte) (int, error), fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		n, err := call(int(fd), p)
		if errno, _ := errors.AsType[syscall.Errno](err); errno != syscall.EINTR {
			return max(0, n), errno
		}
	}
}
