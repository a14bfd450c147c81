package server

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/server/config"
)

// socketEvery is the time between two checks of the admin socket.
const socketEvery = 2 * time.Second

// spareSocket is a hard link from which a removed admin socket is restored.
func (s *server) spareSocket() string {
	return config.Internal(s.cfg.DataDir, "spare.sock")
}

// keepSocket makes the admin socket anew when somebody has removed it, until ctx ends.
func (s *server) keepSocket(ctx context.Context) {
	tick := time.NewTicker(socketEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ended:
			return
		case <-ctx.Done():
			return
		}
		if !s.restoreSocket() {
			continue
		}
		if s.isEnding(ctx) { // this server removed the socket itself
			_ = os.Remove(s.adminSocket())
			return
		}
		s.opts.Logger.Warn("the admin socket had been removed, and is there again", "path", s.adminSocket())
	}
}

// isEnding reports whether this server ends without a successor.
func (s *server) isEnding(ctx context.Context) bool {
	select {
	case <-s.ended:
		return true
	default:
		return ctx.Err() != nil && !s.upgrading.Load()
	}
}

// linkSpareSocket links the spare name to the current socket.
func (s *server) linkSpareSocket() {
	s.restoreSocket() // an inherited socket may just have been removed
	err := os.Remove(s.spareSocket())
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = os.Link(s.adminSocket(), s.spareSocket())
	}
	if err != nil {
		s.opts.Logger.Debug("if the admin socket is removed, it comes back at the next start only", "error", err)
	}
}

// restoreSocket restores a removed admin socket, and reports whether it did.
func (s *server) restoreSocket() bool {
	return os.Link(s.spareSocket(), s.adminSocket()) == nil // Link fails while the socket exists
}
