package logs

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// Tell adds a line of ten's to the standard error of a running instance. It fails if the instance has no
// pipe, or the pipe is full. It never waits.
func (s *Store) Tell(ref api.Ref, line string) error {
	fd, err := unix.Open(s.pipePath(sources(ref)[1]), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_, err = unix.Write(fd, []byte("ten: "+line+"\n"))
		_ = unix.Close(fd) // a pipe keeps what was written
	}
	if err != nil {
		return fmt.Errorf("write to the log of %s: %w", ref, err)
	}
	return nil
}
