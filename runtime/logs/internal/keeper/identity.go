package keeper

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/internal/proc"
)

// identity names a keeper for ever: a pid is used again, with another start time.
type identity struct {
	boot  string
	pid   int
	start uint64 // clock ticks since boot
}

const recordPrefix = "keeper"

// String returns the name of the file, which holds nothing, that tells the next ten.
func (id identity) String() string {
	return fmt.Sprintf("%s.%s.%d.%d", recordPrefix, id.boot, id.pid, id.start)
}

func parseIdentity(name string) (identity, bool) {
	part := strings.Split(name, ".")
	if len(part) != 4 || part[0] != recordPrefix {
		return identity{}, false
	}
	pid, err1 := strconv.Atoi(part[2])
	start, err2 := strconv.ParseUint(part[3], 10, 64)
	return identity{boot: part[1], pid: pid, start: start}, err1 == nil && err2 == nil && pid > 0
}

// end kills the keeper, if it is still there, and waits until it is gone. It touches no
// other process: the pidfd is opened first, so what is read afterwards is about it.
func (id identity) end() error {
	fd, err := proc.Open(id.pid)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open process: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if s, err := proc.ReadStat(id.pid); err != nil || s.Start != id.start {
		return nil // it has ended, and its pid is another's
	}
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", id.pid))
	if err != nil && !errors.Is(err, os.ErrNotExist) { // a zombie has none
		return fmt.Errorf("identify process: %w", err)
	}
	if !strings.HasPrefix(exe, "/memfd:"+memoryName) {
		return nil
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process: %w", err)
	}
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for deadline := time.Now().Add(patience); ; {
		n, err := unix.Poll(fds, int(patience/time.Millisecond))
		if n > 0 {
			break
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for process: %w", err)
		}
		if time.Now().After(deadline) {
			return errLate
		}
	}
	// It may be our own child: when a successor failed and this process takes back.
	_ = unix.Waitid(unix.P_PIDFD, fd, nil, unix.WEXITED, nil)
	return nil
}
