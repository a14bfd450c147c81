package driver

import "context"

// Freezer is implemented by a Driver that can hold a program still without a cgroup.
type Freezer interface {
	// Freeze returns once no thread of the program runs. thaw lets the program go on, and fails if
	// something has run meanwhile. After an error nothing is frozen. A program that has ended is no error.
	Freeze(ctx context.Context, h Handle) (thaw func() error, err error)
	// Thaw continues a program that an earlier ten has left frozen.
	Thaw(h Handle) error
}
