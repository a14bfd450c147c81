package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/proxy/stream"
)

// The word "go" carries a connection for sockets and TCP connections. An older successor reads the word
// without it, and the kernel closes it then.

// shelfWait bounds the sending of the sockets that a successor needs before it opens its node.
const shelfWait = 10 * time.Second

// Read implements io.Reader for the words. It keeps the connection that comes with one.
func (c *control) Read(p []byte) (int, error) {
	n, fds, err := stream.ReadRights(c.conn, p)
	for _, fd := range fds {
		f := os.NewFile(uintptr(fd), "streams")
		if c.streams != nil {
			_ = f.Close() // a later version may send more
			continue
		}
		c.streams, _ = fileConn(f) // without it the predecessor keeps its connections
	}
	return n, err
}

// sayGo says the word, and sends the shelved sockets.
func (c *control) sayGo(streams *stream.Set) error {
	mine, theirs, err := socketPair()
	if err != nil {
		return err
	}
	if c.streams, err = fileConn(mine); err == nil {
		_, _, err = c.conn.WriteMsgUnix([]byte(wordGo+"\n"), syscall.UnixRights(int(theirs.Fd())), nil)
	}
	_ = theirs.Close() // our copy
	switch {
	case hungUp(err):
		return errHungUp
	case err != nil:
		return fmt.Errorf("say %q: %w", wordGo, err)
	}
	_ = c.streams.SetDeadline(time.Now().Add(shelfWait))
	if streams.SendShelf(c.streams) != nil { // an older successor; any other says that it has failed
		c.closeStreams()
	}
	_ = c.streams.SetDeadline(time.Time{})
	return nil
}

func (c *control) closeStreams() {
	if c.streams != nil {
		_ = c.streams.Close() // it may be closed already
	}
}

// streamsFrom returns the connection over which the predecessor sends sockets and streams, or nil.
func (p *predecessor) streamsFrom() *net.UnixConn {
	if p == nil {
		return nil
	}
	return p.conn.streams
}

// receiveShelf takes the sockets that the predecessor's node has left.
func (s *server) receiveShelf() error {
	from := s.before.streamsFrom()
	if from == nil {
		return nil
	}
	if err := s.streams.ReceiveShelf(from); err != nil {
		return fmt.Errorf("take over the ports of services: %w", err)
	}
	return nil
}

// receiveStreams takes over the predecessor's TCP connections in the background.
func (s *server) receiveStreams() {
	s.streams.ClearShelf()
	from := s.before.streamsFrom()
	if from == nil {
		return
	}
	s.receiving.Go(func() {
		defer s.before.conn.closeStreams()
		if err := s.streams.Receive(from); err != nil && !errors.Is(err, net.ErrClosed) {
			s.opts.Logger.Warn("TCP connections stay with the predecessor", "error", err)
		}
	})
}

// sendStreams hands the TCP connections to the successor, also those that this server still receives.
func (s *server) sendStreams(ctx context.Context, next *successor) {
	defer next.conn.closeStreams()
	s.streams.ClearShelf()
	s.receiving.Wait()
	err := s.streams.Send(ctx, next.conn.streams)
	if left := s.streams.Len(); left > 0 {
		s.opts.Logger.Info("this process stays until the TCP connections end that it can't hand over", "connections", left, "error", err)
	}
}

// cutOff ends a server's lingering at the limit, but not while TCP connections may be open here or in an
// earlier server. That one bounds its own requests.
func (s *server) cutOff(ctx context.Context, limit *time.Timer, cancel func()) {
	for {
		select {
		case <-limit.C:
		case <-ctx.Done():
			return
		}
		if earlier, _ := s.before.stillServes(); s.streams.Len() == 0 && len(earlier) == 0 {
			cancel()
			return
		}
		limit.Reset(drainUnheard)
	}
}

// closeStreams ends the TCP connections that are left.
func (s *server) closeStreams() {
	if s.before != nil {
		s.before.conn.closeStreams()
	}
	s.receiving.Wait()
	s.streams.Close()
}
