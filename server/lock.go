package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/config"
)

// lockDir makes the data directory and makes sure that no other server uses it.
func (s *server) lockDir(ctx context.Context) error {
	if err := os.MkdirAll(s.cfg.DataDir, 0o755); err != nil { //nolint:gosec // instances' users pass through it
		return fmt.Errorf("open data directory: %w", err)
	}
	internal := config.Internal(s.cfg.DataDir)
	if err := os.MkdirAll(internal, 0o700); err != nil {
		return fmt.Errorf("open data directory: %w", err)
	}
	if err := os.Chmod(internal, 0o700); err != nil { //nolint:gosec // a directory is entered
		return fmt.Errorf("open data directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(internal, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open data directory: %w", err)
	}
	switch err := s.lockWhenEnded(ctx, lock); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return errors.Join(fmt.Errorf("open data directory %s: another server uses it%s", s.cfg.DataDir, describeHolder(lock)), lock.Close())
	case err != nil:
		return errors.Join(fmt.Errorf("lock data directory %s: %w", s.cfg.DataDir, err), lock.Close())
	}
	s.lock = lock
	if err := noteHolder(lock); err != nil {
		s.opts.Logger.Warn("a second server would not say that this one runs", "error", err)
	}
	return nil
}

// lockEnding follows the pid in the lock file while a server is ending.
const lockEnding = "ending"

// endingWait bounds the wait for a server that is about to end.
const endingWait = time.Minute

// lockWhenEnded takes the lock. It waits for a server that is ending, so that a restart need not know
// how long the last requests take.
func (s *server) lockWhenEnded(ctx context.Context, lock *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, endingWait)
	defer cancel()
	for told := false; ; told = true {
		err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		var pid int
		var state string
		if n, _ := fmt.Fscan(io.NewSectionReader(lock, 0, 64), &pid, &state); n < 2 || state != lockEnding {
			return err
		}
		if !told {
			s.opts.Logger.Info("the server before this one is about to end: this one waits for it", "pid", pid)
		}
		if !within.Pause(ctx, lockPause) {
			return err
		}
	}
}

// lockPause is the time between two attempts to get a lock that is about to be free.
const lockPause = 50 * time.Millisecond

func (s *server) noteEnding() {
	if _, err := fmt.Fprintln(s.lock, lockEnding); err != nil {
		s.opts.Logger.Warn("a server that is started now would not wait for this one", "error", err)
	}
}

// noteHolder writes this process's pid into the lock file.
func noteHolder(lock *os.File) error {
	if err := lock.Truncate(0); err != nil {
		return fmt.Errorf("note own process: %w", err)
	}
	if _, err := fmt.Fprintln(lock, os.Getpid()); err != nil {
		return fmt.Errorf("note own process: %w", err)
	}
	return nil
}

// describeHolder names the process in a lock file, if any, and says how to stop it.
func describeHolder(lock *os.File) string {
	var pid int
	if _, err := fmt.Fscan(lock, &pid); err != nil {
		return ""
	}
	return fmt.Sprintf(": process %d; 'kill -INT %[1]d' stops it with its programs, 'ten reload' makes it read its configuration again", pid)
}

func (s *server) unlock() {
	if s.lock != nil {
		_ = s.lock.Close() // nothing was written to it
		s.lock = nil
	}
}
