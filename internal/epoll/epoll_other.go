//go:build !linux

package epoll

import (
	"errors"
	"syscall"
)

// Set can watch nothing here.
type Set struct{}

// New returns a Set.
func New() (*Set, error) { return &Set{}, nil }

// Report returns at once.
func (*Set) Report(func(id uint32, news News)) {}

// Close does nothing.
func (*Set) Close() {}

// Watch fails.
func (*Set) Watch(syscall.Conn, uint32, News) error { return errors.ErrUnsupported }

// Change fails.
func (*Set) Change(syscall.Conn, uint32, News) error { return errors.ErrUnsupported }

// Forget does nothing.
func (*Set) Forget(syscall.Conn) {}
