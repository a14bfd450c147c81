//go:build !linux

package wire

import "syscall"

// Here a Conn is never engaged.
const supported = false

func send(uintptr, []byte) (int, syscall.Errno)    { return 0, syscall.EINVAL }
func receive(uintptr, []byte) (int, syscall.Errno) { return 0, syscall.EINVAL }
