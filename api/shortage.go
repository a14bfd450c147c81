package api

import (
	"errors"
	"slices"
	"syscall"
)

// shortages are the kernel's errors for what this process or machine has run out of.
var shortages = []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EADDRNOTAVAIL}

// IsShortage reports whether an error came from a shortage of descriptors, memory or local ports on
// this machine. Such an error says nothing about the other side of a connection.
func IsShortage(err error) bool {
	return slices.ContainsFunc(shortages, func(s error) bool { return errors.Is(err, s) })
}
