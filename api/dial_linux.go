package api

import (
	"errors"
	"fmt"
	"syscall"
	"unsafe"
)

// See openat2(2).
const (
	sysOpenat2     = 437
	oPath          = 0x200000
	atFDCWD        = -100
	noSymlinks     = 0x04
	openedByNumber = "/proc/self/fd/%d"
)

// pin opens the socket at path and returns another path to it, which holds until done is called.
func pin(path string) (pinned string, done func(), err error) {
	name, err := syscall.BytePtrFromString(path)
	if err != nil {
		return "", nil, err
	}
	how := struct{ flags, mode, resolve uint64 }{oPath | syscall.O_CLOEXEC, 0, noSymlinks}
	here := atFDCWD
	fd, _, errno := syscall.Syscall6(sysOpenat2, uintptr(here), uintptr(unsafe.Pointer(name)), uintptr(unsafe.Pointer(&how)), unsafe.Sizeof(how), 0, 0) //nolint:gosec // audited: memory of this function
	// Before Linux 5.6 only the last part can be checked.
	if errno == syscall.ENOSYS {
		n, err := syscall.Open(path, oPath|syscall.O_CLOEXEC|syscall.O_NOFOLLOW, 0)
		fd, errno = uintptr(n), 0
		if err != nil && !errors.As(err, &errno) {
			return "", nil, err
		}
	}
	if errno != 0 {
		return "", nil, errno
	}
	return fmt.Sprintf(openedByNumber, fd), func() { _ = syscall.Close(int(fd)) }, nil
}
