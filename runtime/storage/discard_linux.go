package storage

import (
	"crypto/rand"
	"io/fs"
	"path"
	"time"

	"github.com/tenement-fleet/tenement/internal/within"
)

// discardAfter keeps a removal away from the program that starts in the directory's place.
const discardAfter = 5 * time.Second

func (s *Store) discarded(suffix string) string {
	return path.Join(s.relative(s.cfg.Dir), "discarded-"+suffix)
}

// Discard is Remove for a caller that holds requests. It frees the name at once, and the space soon.
func (s *Store) Discard(name string) error {
	to := s.discarded(rand.Text())
	if s.Rename(name, to) != nil { // it may be missing, busy or on another file system
		return s.Remove(name)
	}
	s.removeSoon(to)
	return nil
}

// resumeDiscards removes what an earlier ten has discarded.
func (s *Store) resumeDiscards() {
	left, _ := fs.Glob(s.root.FS(), s.discarded("*")) // the pattern is well-formed
	for _, name := range left {
		s.removeSoon(name)
	}
}

func (s *Store) removeSoon(name string) {
	s.wg.Go(func() {
		if !within.Pause(s.ctx, discardAfter) {
			return
		}
		if err := s.Remove(name); err != nil {
			s.cfg.Logger.Warn("outdated data were not removed", "directory", name, "error", err)
		}
	})
}
