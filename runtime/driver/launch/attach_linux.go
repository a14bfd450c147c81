//go:build amd64 || arm64

package launch

import "golang.org/x/sys/unix"

// lead returns the first steps of a start. They make the child the leader of a process group.
func (cfg *Config) lead() []Step {
	steps := []Step{ownGroup()}
	if cfg.Attached { // in a session of its own, it can't ask for a password at the server's terminal
		steps = []Step{
			Syscall("create session", unix.SYS_SETSID),
			Syscall("end with ten", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL)),
		}
	}
	if cfg.Terminal {
		steps = append(steps, Syscall("take terminal", unix.SYS_IOCTL, cfg.Stdin.Fd(), unix.TIOCSCTTY, 0).Keep(cfg.Stdin))
	}
	return steps
}
