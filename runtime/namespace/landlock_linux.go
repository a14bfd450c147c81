//go:build amd64 || arm64

package namespace

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// Landlock is a second lock behind the read-only mounts: a program that gets round them
// still writes only where it may. See landlock(7).

// leastLandlock is the first version that allows files to be moved between directories.
const leastLandlock = 2

// landlockVersion returns which the kernel has; 0 for none.
func landlockVersion() int {
	v, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(v) //nolint:gosec // a small number
}

const writing = unix.LANDLOCK_ACCESS_FS_WRITE_FILE | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
	unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG |
	unix.LANDLOCK_ACCESS_FS_MAKE_SOCK | unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK |
	unix.LANDLOCK_ACCESS_FS_MAKE_SYM | unix.LANDLOCK_ACCESS_FS_REFER

// The descriptors that the child gets, which has closed all but its streams.
const (
	rulesFD = 3
	pathFD  = 4
)

// writable is where a program may write.
type writable struct{ directories, files []string }

// landlock lets a program write only in its own directories and to its output.
func (d *Driver) landlock(spec driver.Spec, w writable) []launch.Step {
	if d.landlockVersion < leastLandlock {
		return nil
	}
	rules := &unix.LandlockRulesetAttr{Handled_access_fs: writing}
	size := unsafe.Sizeof(rules.Handled_access_fs)
	if d.landlockVersion >= 6 { // what it connects to by abstract sockets, and signals
		rules.Scoped = unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | unix.LANDLOCK_SCOPE_SIGNAL
		size = unsafe.Sizeof(*rules)
	}
	steps := []launch.Step{
		launch.CloseFrom(rulesFD),
		launch.Syscall(stepLandlock, unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(rules)), size, 0).Keep(rules), //nolint:gosec // audited: memory that the step keeps alive
	}
	allow := func(what string, access uint64, fd int32) launch.Step {
		rule := &unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: fd}
		return launch.Syscall(what, unix.SYS_LANDLOCK_ADD_RULE, rulesFD, unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(rule)), 0).Keep(rule) //nolint:gosec // audited: as above
	}
	below := func(access uint64, paths ...string) {
		for _, p := range paths {
			what := "allow to write " + p
			steps = append(steps, launch.OpenPath(what, p), allow(what, access, pathFD), launch.CloseFrom(pathFD))
		}
	}
	below(writing, append([]string{"/dev", "/proc"}, w.directories...)...)
	below(unix.LANDLOCK_ACCESS_FS_WRITE_FILE, w.files...) // the rest is for directories
	for fd, f := range []*os.File{1: spec.Stdout, 2: spec.Stderr} {
		if isPipe(f) && !anonymous(f) || f != nil && spec.Terminal { // or the program could not open /dev/stdout
			steps = append(steps, allow("allow to open output", unix.LANDLOCK_ACCESS_FS_WRITE_FILE, int32(fd)))
		}
	}
	return append(steps, launch.Syscall(stepLandlock, unix.SYS_LANDLOCK_RESTRICT_SELF, rulesFD, 0), launch.CloseFrom(rulesFD))
}

// anonymous reports whether a pipe is in no directory: Landlock takes no rules for those, and
// does not mind who opens them.
func anonymous(pipe *os.File) bool {
	var in unix.Statfs_t
	return unix.Fstatfs(int(pipe.Fd()), &in) == nil && in.Type == unix.PIPEFS_MAGIC
}
