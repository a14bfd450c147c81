//go:build amd64 || arm64

package group

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// patiently looks again while ten has no descriptor left for it: a process that can't be looked at
// is not gone, and must not be started a second time.
func patiently[T any](look func() (T, error)) (T, error) {
	for {
		v, err := look()
		if !api.IsShortage(err) {
			return v, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// readStat is [proc.ReadStat], patiently.
func readStat(pid int) (proc.Stat, error) {
	return patiently(func() (proc.Stat, error) { return proc.ReadStat(pid) })
}

// zombieExit returns the wait status of a process that has ended and is not reaped yet.
func zombieExit(h driver.Handle) (ws syscall.WaitStatus, ok bool) {
	s, err := readStat(h.PID)
	if err != nil || s.Start != h.StartTime || !s.Ended() {
		return 0, false
	}
	// The kernel shows 0 to those who may not know. They may not read this link either,
	// which for everybody else dangles, since a zombie has no program.
	if _, err := os.Readlink("/proc/" + strconv.Itoa(h.PID) + "/exe"); s.Exit == 0 && !errors.Is(err, os.ErrNotExist) {
		return 0, false
	}
	return syscall.WaitStatus(s.Exit), true //nolint:gosec // the bits of a wait status
}

// hasStart reports whether a process was given this driver.EnvStart. A process whose
// environment may not be read is none of ours.
func hasStart(pid int, start string) bool {
	f, err := patiently(func() (*os.File, error) { return os.Open("/proc/" + strconv.Itoa(pid) + "/environ") })
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read from
	const limit = 8 << 20
	b, err := io.ReadAll(io.LimitReader(f, limit))
	return err == nil && findStart(b, start)
}

func findStart(environ []byte, start string) bool {
	entry := []byte(driver.EnvStart + "=" + start)
	for len(environ) > 0 {
		var e []byte
		e, environ, _ = bytes.Cut(environ, []byte{0})
		if bytes.Equal(e, entry) {
			return true
		}
	}
	return false
}

// processes yields the pid of every process there is.
func processes() iter.Seq[int] {
	return func(yield func(int) bool) {
		dir, err := patiently(func() (*os.File, error) { return os.Open("/proc") })
		if err != nil {
			return
		}
		defer dir.Close() //nolint:errcheck // only read from
		for {
			names, err := dir.Readdirnames(512)
			for _, name := range names {
				if pid, err := strconv.Atoi(name); err == nil && !yield(pid) {
					return
				}
			}
			if err != nil {
				return
			}
		}
	}
}

// members yields the processes of a group that have not ended.
func members(group int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for pid := range processes() {
			if s, err := readStat(pid); err == nil && s.Group == group && !s.Ended() && !yield(pid) {
				return
			}
		}
	}
}
