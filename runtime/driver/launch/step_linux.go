//go:build amd64 || arm64

package launch

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver/launch/nofile"
)

// Step is something that the new process does before it executes its program: one or
// more system calls under a name. The zero Step does nothing.
type Step struct {
	what  string
	calls []call
	refs  []any // what the calls' arguments point to
	err   error // the step could not even be prepared
	// explain, if set, says more about a failure than its errno does.
	explain func(syscall.Errno) error
}

// What returns the name of the step, which completes "start PROGRAM: …".
func (s Step) What() string { return s.what }

// Syscall is a step of one system call with plain arguments.
func Syscall(what string, number uintptr, args ...uintptr) Step {
	s := Step{what: what}
	s.call(number, args...)
	return s
}

// Keep returns the step with v, to which its arguments point, kept alive.
func (s Step) Keep(v any) Step {
	s.refs = append(slices.Clip(s.refs), v)
	return s
}

func (s *Step) call(number uintptr, args ...uintptr) *call {
	c := call{number: number}
	copy(c.args[:], args)
	s.calls = append(s.calls, c)
	return &s.calls[len(s.calls)-1]
}

// text returns the address of a NUL-terminated copy of v that lives as long as the step.
func (s *Step) text(v string) uintptr {
	p, err := syscall.BytePtrFromString(v)
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("%s: %q holds a NUL byte: %w", s.what, v, err)
	}
	s.refs = append(s.refs, p)
	return uintptr(unsafe.Pointer(p)) //nolint:gosec // audited: memory that the parent keeps alive
}

// list returns the address of a NULL-terminated array of strings.
func (s *Step) list(vs []string) uintptr {
	ptrs := make([]uintptr, len(vs)+1)
	for i, v := range vs {
		ptrs[i] = s.text(v)
	}
	s.refs = append(s.refs, ptrs)
	return uintptr(unsafe.Pointer(&ptrs[0])) //nolint:gosec // audited: memory that the parent keeps alive
}

// Mount is mount(2). An empty fstype or data is passed as NULL.
func Mount(what, source, target, fstype string, flags uintptr, data string) Step {
	s := Step{what: what}
	optional := func(v string) uintptr {
		if v == "" {
			return 0
		}
		return s.text(v)
	}
	s.call(unix.SYS_MOUNT, s.text(source), s.text(target), optional(fstype), flags, optional(data))
	return s
}

// WriteFile writes text to a file that exists, in one write.
func WriteFile(what, path, text string) Step {
	s := Step{what: what}
	s.call(unix.SYS_OPENAT, fdcwd, s.text(path), unix.O_WRONLY|unix.O_CLOEXEC).keep = true
	s.call(unix.SYS_WRITE, 0, s.text(text), uintptr(len(text))).saved = true
	s.call(unix.SYS_CLOSE, 0).saved = true
	return s
}

// fdcwd is AT_FDCWD, which is negative, as an argument.
const fdcwd = ^uintptr(-unix.AT_FDCWD - 1)

// MakeDir makes a directory.
func MakeDir(path string, mode uint32) Step {
	s := Step{what: "make directory " + path}
	s.call(unix.SYS_MKDIRAT, fdcwd, s.text(path), uintptr(mode))
	return s
}

// MakeFile makes a file with a text.
func MakeFile(path, text string) Step {
	s := Step{what: "make file " + path}
	if text == "" { // under [Do], another start could inherit a descriptor, which keeps the mount from becoming read-only
		s.call(unix.SYS_MKNODAT, fdcwd, s.text(path), unix.S_IFREG|0o644)
		return s
	}
	s.call(unix.SYS_OPENAT, fdcwd, s.text(path), unix.O_WRONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o644).keep = true
	s.call(unix.SYS_WRITE, 0, s.text(text), uintptr(len(text))).saved = true
	s.call(unix.SYS_CLOSE, 0).saved = true
	return s
}

// MakeLink makes a symbolic link.
func MakeLink(target, path string) Step {
	s := Step{what: "make link " + path}
	s.call(unix.SYS_SYMLINKAT, s.text(target), fdcwd, s.text(path))
	return s
}

// SetMount changes what a mount allows, and with recursive what those below it do:
// mount_setattr(2).
func SetMount(what, path string, set uint64, recursive bool) Step {
	s := Step{what: what}
	attr := &unix.MountAttr{Attr_set: set}
	flags := uintptr(0)
	if recursive {
		flags = unix.AT_RECURSIVE
	}
	s.call(unix.SYS_MOUNT_SETATTR, fdcwd, s.text(path), flags, uintptr(unsafe.Pointer(attr)), unsafe.Sizeof(*attr)) //nolint:gosec // audited: memory that the parent keeps alive
	return s.Keep(attr)
}

// OpenPath opens a path for a later step that takes it as a descriptor: the lowest that
// is free.
func OpenPath(what, path string) Step {
	s := Step{what: what}
	s.call(unix.SYS_OPENAT, fdcwd, s.text(path), unix.O_PATH|unix.O_CLOEXEC)
	return s
}

// CloseFrom closes all descriptors from one on, before the program is executed.
func CloseFrom(fd uintptr) Step {
	return Syscall("close descriptors", unix.SYS_CLOSE_RANGE, fd, uintptr(^uint32(0)), 0)
}

// LoopbackUp lets a network namespace of its own reach itself.
func LoopbackUp(what string) Step {
	s := Step{what: what}
	request, err := unix.NewIfreq("lo")
	if err != nil {
		s.err = err
		return s
	}
	request.SetUint16(unix.IFF_UP)
	s.call(unix.SYS_SOCKET, unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0).keep = true
	s.call(unix.SYS_IOCTL, 0, unix.SIOCSIFFLAGS, uintptr(unsafe.Pointer(request))).saved = true //nolint:gosec // audited: memory that the step keeps alive
	s.call(unix.SYS_CLOSE, 0).saved = true
	return s.Keep(request)
}

// EnterRoot makes a mount the root directory, and lets go of everything outside of it.
func EnterRoot(what, path string) Step {
	s := Step{what: what}
	here := s.text(".")
	s.call(unix.SYS_CHDIR, s.text(path))
	s.call(unix.SYS_PIVOT_ROOT, here, here) // the old root is on top of the new one then
	s.call(unix.SYS_UMOUNT2, here, unix.MNT_DETACH)
	s.call(unix.SYS_CHDIR, s.text("/"))
	return s
}

// ownGroup makes the process the leader of a process group of its own.
func ownGroup() Step { return Syscall("create process group", unix.SYS_SETPGID, 0, 0) }

// defaultSignals undoes what ten was started with: a signal that it ignores, as under
// nohup, would be ignored by every program, whose stopping it may be.
func defaultSignals() Step {
	s := Step{what: "reset signals"}
	action := new([4]uint64) // struct sigaction of the kernel, all of it zero: SIG_DFL
	s.refs = append(s.refs, action)
	for sig := uintptr(1); sig <= 64; sig++ {
		if sig != uintptr(unix.SIGKILL) && sig != uintptr(unix.SIGSTOP) {
			s.call(unix.SYS_RT_SIGACTION, sig, uintptr(unsafe.Pointer(action)), 0, 8) //nolint:gosec // audited: memory that the parent keeps alive
		}
	}
	return s
}

// stream makes descriptor `from` of the parent the child's standard stream `to`.
func stream(from *os.File, to int) Step {
	s := Syscall(fmt.Sprintf("set up descriptor %d", to), unix.SYS_DUP3, from.Fd(), uintptr(to), 0)
	s.refs = append(s.refs, from)
	return s
}

// Enter makes a directory the working directory.
func Enter(dir string) Step {
	s := Step{what: "enter working directory " + dir}
	s.call(unix.SYS_CHDIR, s.text(dir))
	return s
}

// closeAll marks every descriptor close-on-exec, in case somebody forgot it. The descriptors that stream
// puts in place afterwards have no such mark.
func closeAll() Step {
	return Syscall("mark descriptors close-on-exec", unix.SYS_CLOSE_RANGE, 0, uintptr(^uint32(0)), unix.CLOSE_RANGE_CLOEXEC)
}

// withoutLowPorts keeps CAP_NET_BIND_SERVICE, which the unit gives to ten, from the program. The program
// could otherwise take port 443 while ten restarts.
func withoutLowPorts() Step {
	if has, _ := unix.PrctlRetInt(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_IS_SET, unix.CAP_NET_BIND_SERVICE, 0, 0); has != 1 {
		return Step{}
	}
	return Syscall("give up low ports", unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_LOWER, unix.CAP_NET_BIND_SERVICE, 0, 0)
}

// restoreLimits undoes what the Go runtime did to this process's own limits.
func restoreLimits() Step {
	limit, ok := nofile.Original()
	if !ok {
		return Step{}
	}
	s := Syscall("restore the limit on open files", unix.SYS_PRLIMIT64, 0, unix.RLIMIT_NOFILE, uintptr(unsafe.Pointer(&limit)), 0) //nolint:gosec // audited: memory that the parent keeps alive
	s.refs = append(s.refs, &limit)
	return s
}

func execute(path string, args, env []string) Step {
	s := Step{what: "execute " + path, explain: func(errno syscall.Errno) error { return explainExec(path, errno) }}
	s.call(unix.SYS_EXECVE, s.text(path), s.list(append([]string{path}, args...)), s.list(env))
	return s
}

func leave() Step { return Syscall("leave", unix.SYS_EXIT_GROUP, 0) }
