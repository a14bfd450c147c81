//go:build !linux

package wire

import "syscall"

// Here a Conn is never engaged.
const supported = false

// Listening returns a test that never holds: this system does not tell whether bytes are taken.
func Listening(syscall.Conn) func() bool { return func() bool { return false } }

func unread(uintptr) int                           { return 0 }
func sendAhead(uintptr, []byte) int                { return 0 }
func send(uintptr, []byte) (int, syscall.Errno)    { return 0, syscall.EINVAL }
func receive(uintptr, []byte) (int, syscall.Errno) { return 0, syscall.EINVAL }
