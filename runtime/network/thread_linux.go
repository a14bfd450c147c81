package network

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

// visit calls enter, which changes the thread's network namespace, and then f on that thread.
func visit(enter, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() == unix.Getpid() {
		// /proc/net shows the main thread's network to the whole process. While this goroutine holds
		// that thread, the next one gets another.
		done := make(chan error, 1)
		go func() { done <- visit(enter, f) }()
		return <-done
	}
	home, err := unix.Open(threadNamespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open own network namespace: %w", err)
	}
	defer unix.Close(home) //nolint:errcheck // only a name
	if err := enter(); err != nil {
		return err
	}
	defer func() {
		for err := unix.Setns(home, unix.CLONE_NEWNET); err != nil; err = unix.Setns(home, unix.CLONE_NEWNET) {
			if !errors.Is(err, unix.ENOMEM) { // to go on would open ten's sockets in a tenant's network
				panic("return to own network namespace: " + err.Error())
			}
		}
	}()
	return f()
}

// within calls f in a namespace. It fails once the file is closed.
func within(namespace *os.File, f func() error) error {
	return visit(func() error {
		raw, err := namespace.SyscallConn()
		if err != nil {
			return err
		}
		if raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) }) != nil {
			err = unix.ECONNREFUSED
		}
		if err != nil {
			return fmt.Errorf("enter private network: %w", err)
		}
		return nil
	}, f)
}

// newNamespace makes a network namespace, which lasts as long as the file or a process in it.
func newNamespace() (namespace *os.File, err error) {
	err = visit(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		namespace, err = os.Open(threadNamespace)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("make network namespace: %w", err)
	}
	return namespace, nil
}
