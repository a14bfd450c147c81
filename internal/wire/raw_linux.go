//go:build !race && (amd64 || arm64)

package wire

import (
	"syscall"
	"unsafe"
)

// The socket never blocks, so the scheduler is not told of these calls. They also pass by the file
// layer, which read and write go through.

func send(fd uintptr, p []byte) (int, syscall.Errno) { return transfer(syscall.SYS_SENDTO, fd, p) }

func receive(fd uintptr, p []byte) (int, syscall.Errno) { return transfer(syscall.SYS_RECVFROM, fd, p) }

func transfer(call, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		//nolint:gosec // the kernel is given p and its length
		n, _, errno := syscall.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL, 0, 0)
		if errno != syscall.EINTR {
			return max(0, int(n)), errno
		}
	}
}
