// Package driver is the contract between the agent that supervises instances and the
// several ways to run one: a bare process, namespaces, a sandbox.
//
// A driver starts a program and hands out a [Process]. The process's [Handle] outlives ten:
// the next ten hands it to Recover and goes on as if it had started the program itself.
// Package drivertest holds the suite that every driver passes.
package driver

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
)

// ErrGone is returned by Recover when the handle's process has ended, or when its pid
// now belongs to another process, which is never touched. What the ended process left of
// its group is ended first, where it can be told for sure.
var ErrGone = errors.New("recover process: it has ended")

// ErrUnsupported is wrapped by Probe's and Start's errors when the machine lacks what
// the driver needs; the text names what is missing and what to do about it.
var ErrUnsupported = errors.New("isolation not supported here")

// EnvStart is the environment variable that carries [Spec.Start] to the program. By it the next
// ten finds a process that was started just before ten was killed.
const EnvStart = "TENEMENT_START"

// Spec is everything that a driver needs to start one program.
type Spec struct {
	Ref api.Ref
	// Start names this one start, unique for ever. The driver puts it into the
	// program's environment as EnvStart.
	Start string
	// Path is the program's absolute path; Args its arguments without the program's name.
	Path string
	Args []string
	// Env is the whole environment, "NAME=value", but for EnvStart.
	Env []string
	Dir string // working directory, absolute
	// Stdout and Stderr become the program's fds 1 and 2; they stay the caller's to
	// close. The same goes for Stdin, which is /dev/null if nil.
	Stdin, Stdout, Stderr *os.File
	// Attached has the program killed when ten ends, when the thread that called Start ends, and by Release.
	Attached bool
	// Terminal makes Stdin the controlling terminal of an attached program.
	Terminal bool

	// UID and GID are the program's user and group, its own alone; 0 is ten's.
	UID, GID int
	// Pids is how many processes and threads it may have, for a driver that gives it a user of
	// its own; 0: any number.
	Pids int
	// Cgroup is the directory of the cgroup that the program is born in; nil is ten's.
	Cgroup *os.File

	// What follows is for drivers that give the program a root directory of its own.

	Data   string  // its data directory, where it may write
	Socket string  // the directory of its unix socket, likewise
	Mounts []Mount // further paths
	// App is the node's directory of the bundle that it sees as [AppDir]; empty for none. Only a build
	// has AppWritable.
	App         string
	AppWritable bool
	// Writable are relative paths. The program sees each below Dir, and it is the one below Data.
	Writable []string
	// Repository is a directory above Dir that it may read; empty for none.
	Repository string
	// Libraries are directories of installed packages that it may read, where they exist.
	Libraries []string
	// Beside is the path of another program whose files it may read; empty for none.
	Beside string
	// Hidden are paths that it must not see, others' data and ten's files, even if they are below a
	// path that it sees.
	Hidden []string
	// Root is a directory to be seen as /; empty: the node's system directories.
	Root string
	// Image is set if Root is the tree of a container image.
	Image *Image
	// Network is the network that it is on; empty is the node's.
	Network api.Network
	// Net is the network namespace that it joins on a private network. It stays the caller's to close.
	Net *os.File
	// Hosts and Resolver are the texts of its /etc/hosts and /etc/resolv.conf; empty: the node's.
	Hosts, Resolver string
	// Memory bounds what it keeps in memory file systems; 0 is a default.
	Memory api.Size
}

// Mount is a path of the node that a program sees at Target.
type Mount struct {
	Source, Target string // absolute
	Writable       bool
}

// Handle identifies a process across restarts of ten. It is stored as JSON.
type Handle struct {
	Driver api.Isolation `json:"driver"`
	// PID is the process to watch. It may be one that the driver has put above the
	// program and that ends with it, such as the init of a pid namespace.
	PID int `json:"pid"`
	// StartTime is the process's start in clock ticks since boot (field 22 of
	// /proc/PID/stat): with BootID and PID it names one process for ever.
	StartTime uint64 `json:"start_time"`
	BootID    string `json:"boot_id"`
	Start     string `json:"start"`
}

// Exit is how a process ended.
type Exit struct {
	// Known is false when the process was adopted and the kernel no longer tells how it ended.
	Known bool
	Code  int // exit code; 128+signal when killed by one
	// Signal is 0 unless it was killed by one. Where only exit codes get through, as
	// from a pid namespace, a code of 128 + n is taken for signal n.
	Signal syscall.Signal
}

// Success reports whether the program is known to have ended with code 0.
func (e Exit) Success() bool { return e.Known && e.Code == 0 }

// Process is one running program with everything it spawned. Its methods may be called
// from several goroutines.
type Process interface {
	Handle() Handle
	// Done is closed when the program's first process has ended and everything else
	// in its group is gone too.
	Done() <-chan struct{}
	// Exit tells how it ended; valid after Done is closed.
	Exit() Exit
	// Terminate asks the whole group to end (SIGTERM). Ended already is no error.
	Terminate() error
	// Kill ends the whole group for sure (SIGKILL). Ended already is no error.
	Kill() error
	// Release frees what ten holds of the process and leaves it running. No method but
	// Handle may be called afterwards.
	Release()
}

// SocketOwner is implemented by a Process that can tell its sockets from others'.
type SocketOwner interface {
	// OwnsSocket reports whether the process, or anything that it has started, holds the
	// socket with this inode. It is true also when that can't be told and nobody else is seen to
	// hold the socket. Otherwise holder is the pid of somebody who holds it; 0 if nobody is
	// found.
	OwnsSocket(inode uint64) (owned bool, holder int)
}

// Listener is implemented by a Process that can tell on what its program listens.
type Listener interface {
	// Ports returns, in order, the TCP ports on which the process and its descendants are seen to
	// listen.
	Ports() []int
}

// UserOwner is implemented by a Driver that can run each program as a user of its own; see
// [Spec.UID].
type UserOwner interface {
	OwnUsers() bool
}

// Confiner is implemented by a Driver that gives programs a root directory of their own.
type Confiner interface {
	// Unseen returns what a mount has to name, if a path exists on the node and not for the program of
	// spec. Otherwise, and for a path that no program may see, it returns "".
	Unseen(spec Spec, path string) string
}

// Refresher is implemented by a Driver that has work to do for a program to see its directory change.
type Refresher interface {
	// Refresh returns at once. The work goes on until ctx or the program ends. report hears of a
	// failure that lasts.
	Refresh(ctx context.Context, h Handle, report func(error))
}

// Driver is one way to run a program.
type Driver interface {
	// Name is the isolation level the driver provides.
	Name() api.Isolation
	// Probe reports whether the level works on this machine for this user: nil, or an
	// error that wraps ErrUnsupported.
	Probe(ctx context.Context) error
	// Start starts the program and returns once it has been executed. A program that
	// can't be executed is an error that names path and cause; nothing is left behind.
	Start(ctx context.Context, spec Spec) (Process, error)
	// Recover finds a process that an earlier ten started. ErrGone when it has ended.
	Recover(ctx context.Context, h Handle) (Process, error)
	// FindStart looks for a live process by the Start of its Spec, for a start whose
	// handle never reached the disk. ErrGone when there is none. The process may have just
	// ended; then Recover says so.
	FindStart(ctx context.Context, start string) (Handle, error)
}
