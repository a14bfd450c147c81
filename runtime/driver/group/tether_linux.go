//go:build amd64 || arm64

package group

import (
	"fmt"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// tethered is a process whose whole group the kernel kills when ten ends. PR_SET_PDEATHSIG reaches only
// the leader, which is enough only if that is an init.
//
// ten holds both ends of an unused pipe. When one end is closed, the kernel signals the owner of the
// other. That owner is the group, and the signal is SIGKILL.
type tethered struct {
	*process
	cut func()
}

// tether ties a process's group to ten. After an error the process is gone.
func tether(p *process) (driver.Process, error) {
	ends := []int{-1, -1}
	err := unix.Pipe2(ends, unix.O_CLOEXEC)
	t := tethered{p, sync.OnceFunc(func() { _, _ = unix.Close(ends[0]), unix.Close(ends[1]) })}
	for _, fd := range ends {
		for _, set := range [][2]int{{unix.F_SETOWN, -p.handle.PID}, {unix.F_SETSIG, int(unix.SIGKILL)}, {unix.F_SETFL, unix.O_ASYNC}} {
			if err == nil {
				_, err = unix.FcntlInt(uintptr(fd), set[0], set[1])
			}
		}
	}
	if err != nil && err != unix.ESRCH { //nolint:errorlint // a bare errno: the group has ended already
		_ = p.Kill() // a process that can't be killed is waited for
		<-p.Done()
		t.Release()
		return nil, fmt.Errorf("tie process %d to ten: %w", p.handle.PID, err)
	}
	return t, nil
}

// Release implements driver.Process. It kills the group.
func (t tethered) Release() {
	t.cut()
	t.process.Release()
}
