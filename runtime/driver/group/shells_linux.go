//go:build amd64 || arm64

package group

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A shell that has started the real program without exec dies of the stop signal at once, and the pid
// namespace ends with it. So the shell is stopped until the program has finished.

var shells = []string{"sh", "ash", "bash", "dash", "zsh"}

const (
	mostShellDepth = 4 // an init, an entrypoint and a shell-form command may stand above the program
	firstShellLook = 300 * time.Microsecond
	lastShellLook  = 20 * time.Millisecond
	shellStopWait  = 200 * time.Millisecond
)

// waitingShells returns the shells that would die of a signal, on the way from the leader down to the
// first processes that are no only child.
func waitingShells(leader int, sig syscall.Signal) (found []int) {
	below := []int{leader}
	for range mostShellDepth + 1 {
		if len(below) != 1 {
			break
		}
		pid := below[0]
		if below = Children(pid); len(below) > 0 && pid != leader && isBareShell(pid, sig) {
			found = append(found, pid)
		}
	}
	return found
}

// isBareShell reports whether a process is a shell without a handler for a signal.
func isBareShell(pid int, sig syscall.Signal) bool {
	dir := "/proc/" + strconv.Itoa(pid)
	program, _ := os.Readlink(dir + "/exe")
	if filepath.Base(program) == "busybox" {
		line, _ := os.ReadFile(dir + "/cmdline")
		program, _, _ = strings.Cut(string(line), "\x00")
	}
	if !slices.Contains(shells, filepath.Base(program)) {
		return false
	}
	status, _ := os.ReadFile(dir + "/status")
	_, rest, _ := strings.Cut(string(status), "\nSigCgt:\t")
	mask, _, _ := strings.Cut(rest, "\n")
	caught, err := strconv.ParseUint(mask, 16, 64)
	return err == nil && caught&(1<<(sig-1)) == 0
}

// stopShells stops those of the processes that are in the group, and returns them.
func (p *process) stopShells(pids []int) (stopped []int) {
	for _, pid := range pids {
		pidfd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			continue // gone meanwhile
		}
		if s, err := readStat(pid); err == nil && s.Group == p.handle.PID && unix.PidfdSendSignal(pidfd, unix.SIGSTOP, nil, 0) == nil {
			stopped = append(stopped, pid)
		}
		_ = unix.Close(pidfd)
	}
	// A signal that finds SIGSTOP still pending would overtake it.
	p.lookUntil(time.After(shellStopWait), func() bool {
		return !slices.ContainsFunc(stopped, func(pid int) bool { s, err := readStat(pid); return err == nil && s.State != 'T' })
	})
	return stopped
}

// signalBelow signals the group, of which the shells go on only when the lowest has no living child. The
// caller's kill is the bound.
func (p *process) signalBelow(shells []int, sig syscall.Signal) {
	shells = p.stopShells(shells)
	_ = p.signal(sig) // a group that can't be signalled is killed later
	p.lookUntil(nil, func() bool {
		return len(shells) == 0 || !slices.ContainsFunc(Children(shells[len(shells)-1]), func(pid int) bool {
			s, err := readStat(pid)
			return err == nil && !s.Ended()
		})
	})
	_ = p.signal(unix.SIGCONT)
}

// lookUntil returns when a condition holds, the time is up, or the process has ended or is released.
func (p *process) lookUntil(limit <-chan time.Time, holds func() bool) {
	for pause := firstShellLook; !holds(); pause = min(2*pause, lastShellLook) {
		select {
		case <-time.After(pause):
		case <-limit:
			return
		case <-p.left:
			return
		}
	}
}
