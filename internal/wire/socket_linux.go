package wire

import (
	"syscall"

	"golang.org/x/sys/unix"
)

const supported = true

func sendAhead(fd uintptr, p []byte) int {
	n, _ := syscall.SendmsgN(int(fd), p, nil, nil, syscall.MSG_MORE|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL)
	return max(0, n)
}

func unread(fd uintptr) int {
	n, _ := unix.IoctlGetUint32(int(fd), unix.SIOCINQ)
	return int(n)
}
