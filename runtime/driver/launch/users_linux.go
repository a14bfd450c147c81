//go:build amd64 || arm64

package launch

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// keepCapabilities is SECBIT_NO_SETUID_FIXUP of linux/securebits.h.
const keepCapabilities = 1 << 2

// NewUsers returns a user namespace with one user and one group. The node knows both as id.
//
// The namespace belongs to that user, because the kernel counts processes and inotify instances against a
// namespace's owner too. Root's share would be the tenant's to use up.
func NewUsers(uid, gid, id int) (*os.File, error) {
	const what = "create user namespace"
	own := uintptr(id) //nolint:gosec // a user id
	p := plan{steps: []Step{
		Syscall(what, unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, keepCapabilities), // a machine may deny it to ordinary users
		Syscall(what, unix.SYS_SETRESUID, own, own, own),
		Syscall(what, unix.SYS_UNSHARE, unix.CLONE_NEWUSER),
		leave(),
	}}
	child, err := p.run(unix.CLONE_FILES, nil) // a copy of all descriptors would cost more than the rest
	if err != nil {
		return nil, err
	}
	_ = unix.Close(child.PIDFD)
	defer reap(child.PID) //nolint:errcheck // it has made all its steps
	// The child keeps its namespace until it is reaped.
	dir := fmt.Sprintf("/proc/%d/", child.PID)
	err = errors.Join(
		os.WriteFile(dir+"uid_map", fmt.Appendf(nil, "%d %d 1\n", uid, id), 0),
		os.WriteFile(dir+"gid_map", fmt.Appendf(nil, "%d %d 1\n", gid, id), 0),
	)
	if err != nil {
		return nil, &StepError{What: what, Err: err}
	}
	return os.Open(dir + "ns/user") //nolint:gosec // made of a number
}

// Attach mounts a detached tree of mounts at a path.
func Attach(what string, tree *os.File, target string) Step {
	s := Step{what: what, refs: []any{tree}}
	s.call(unix.SYS_MOVE_MOUNT, tree.Fd(), s.text(""), fdcwd, s.text(target), unix.MOVE_MOUNT_F_EMPTY_PATH)
	return s
}

// Do makes the steps on the calling thread, which has a mount namespace of its own.
func Do(steps ...Step) error {
	defer runtime.KeepAlive(steps)
	var saved uintptr
	for _, s := range steps {
		if s.err != nil {
			return s.err
		}
		for _, c := range s.calls {
			if c.saved {
				c.args[0] = saved
			}
			result, _, errno := unix.Syscall6(c.number, c.args[0], c.args[1], c.args[2], c.args[3], c.args[4], c.args[5])
			if errno != 0 {
				return &StepError{What: s.what, Err: errno}
			}
			if c.keep {
				saved = result
			}
		}
	}
	return nil
}
