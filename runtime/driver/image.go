package driver

import "syscall"

// Image says how a program sees [Spec.Root] when that is the tree of a container image. All files of
// the image then belong to the program's user. [Spec.Path] may be relative, or a name in its PATH.
type Image struct {
	User User
	// Volumes are absolute paths. The program sees at each what the same path below Data holds.
	Volumes []string
	// Layer is a directory of ten's that keeps what the program changes in its root. Without one the
	// root is read-only, but for the places of temporary files.
	Layer string
	// Beside is a running program whose root this one shares. If that has ended, this one gets its own.
	Beside *Handle
	// Init says that the program is an init, which wants to be process 1.
	Init bool
}

// User is who a program of an image is to itself.
type User struct {
	Name, Home string
	UID, GID   int
	// FromRoot says that the image would begin as root. Its calls that change an owner or the user
	// succeed without effect.
	FromRoot bool
}

// Signaler is implemented by a Process that can be asked to end by another signal than SIGTERM.
type Signaler interface {
	// Signal is Terminate with that signal. A shell that would die of it waits for its children first.
	Signal(syscall.Signal) error
}
