package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/tenement-fleet/tenement/api"
)

// Many images set their data up at the first start, and skip that whenever they find any. So a first
// start that ten cuts short is followed by one that looks well.

// cutShortFile marks such data. It is in the data directory, so that it moves and goes with them. It is
// empty, and thus no data itself.
const cutShortFile = ".ten-cut-short"

func reasonCutShort(ref api.Ref) string {
	return fmt.Sprintf("its data may be half made, because ten ended its first start at startup_timeout: "+
		"raise startup_timeout, and begin again with 'ten rm --data %s'", ref)
}

// teller is implemented by an Output that can add a line of ten's to an instance's log.
type teller interface {
	Tell(ref api.Ref, line string) error
}

// tellCutShort writes the reason to the log of the running program.
func (a *Agent) tellCutShort(ref api.Ref) {
	if out, ok := a.cfg.Output.(teller); ok {
		_ = out.Tell(ref, reasonCutShort(ref)) // the instance's reason says it too
	}
}

// noteCutShort marks the data of a first start that has run out of time. It returns the reason for the
// start's end, given that of whyLate.
func (s *supervisor) noteCutShort(late string) string {
	r := s.run
	if s.m.Phase != starting || r == nil || r.spec.Image == nil || !r.empty || r.noData.Load() || r.rec.Ephemeral {
		return late
	}
	s.agent.logError("half made data not marked", s.ref, s.agent.markCutShort(s.ref))
	s.agent.tellCutShort(s.ref)
	if late == "" {
		late = tooSlow(s.m.Service)
	}
	return joinReasons(late, reasonCutShort(s.ref))
}

func (a *Agent) markCutShort(ref api.Ref) error {
	data, err := a.data.OpenRoot(dataPath(ref))
	if err != nil {
		return err
	}
	defer data.Close() //nolint:errcheck // a directory
	f, err := data.OpenFile(cutShortFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// cutShort returns the reason for a run of an image on marked data; "" for any other. A run that begins
// without data removes the mark.
func (a *Agent) cutShort(svc *api.Service, r *run) string {
	if svc.Image == "" {
		return ""
	}
	data, err := a.data.OpenRoot(dataPath(r.rec.Ref))
	if err != nil {
		return ""
	}
	defer data.Close() //nolint:errcheck // a directory
	if _, err := data.Lstat(cutShortFile); err != nil {
		return ""
	}
	if r.empty {
		a.logError("mark of half made data not removed", r.rec.Ref, data.Remove(cutShortFile))
		return ""
	}
	return reasonCutShort(r.rec.Ref)
}
