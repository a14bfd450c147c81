package agent

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

type becauseKey struct{}

// Because returns a context that tells [Config.Record] why an instance is woken or put to sleep.
func Because(ctx context.Context, why string) context.Context {
	return context.WithValue(ctx, becauseKey{}, why)
}

// motive is why a program is started or ended, and who has asked for that.
type motive struct {
	why, actor string
	wakes      bool
}

// motives are those of a supervisor. A program starts or ends some events after the one that has
// decided it.
type motives struct {
	given   motive // of the event that is being handled
	decided motive // of the start or stop under way
}

// handleFor is handle for an event that a caller has asked for.
func (s *supervisor) handleFor(ctx context.Context, ev event) {
	var m motive
	if m.why, _ = ctx.Value(becauseKey{}).(string); m.why == "" && s.agent.cfg.ActorOf != nil {
		m.actor = s.agent.cfg.ActorOf(ctx)
	}
	s.handleBecause(ev, m)
}

func (s *supervisor) handleBecause(ev event, m motive) {
	s.given = m
	s.handle(ev, "")
}

func (s *supervisor) forRollout() motive {
	return motive{why: fmt.Sprintf("a rollout tries revision %d", s.m.Service.Program())}
}

// record tells [Config.Record] of the step that the machine has just made.
func (s *supervisor) record(before *machine, ev event, detail string, now time.Time) {
	given := s.given
	s.given = motive{}
	if s.agent.cfg.Record == nil || before.Phase == s.m.Phase && before.Next == s.m.Next {
		return
	}
	tell := func(kind, text, actor string) {
		s.agent.cfg.Record(api.Record{At: now, Kind: kind, Service: s.ref.Service, ID: s.ref.ID, Actor: actor, Text: text})
	}
	if kind, text := s.mishap(before, ev, detail); kind != "" {
		tell(kind, text, "")
		s.decided = motive{why: "its program has ended"}
	} else if why := s.meaning(before, ev); why != "" {
		s.decided = motive{why: cmp.Or(given.why, why), actor: given.actor, wakes: ev == onWake && before.Phase != failed}
	}
	if before.Phase == s.m.Phase {
		return
	}
	switch d := s.decided; s.m.Phase {
	case launching:
		if d.wakes {
			tell("woken", d.why, d.actor)
		} else {
			tell("started", d.why, d.actor)
		}
	case asleep:
		if before.Phase != fetching {
			tell("asleep", d.why, d.actor)
		}
	case stopped:
		if before.Phase != fetching {
			tell("stopped", d.why, d.actor)
		}
	case fenced:
		tell("fenced", reasonFenced, "")
	case failed:
		tell("failed", s.m.Reason, "")
	}
}

// mishap describes an event by which a program ends although nobody has asked it to.
func (s *supervisor) mishap(before *machine, ev event, detail string) (kind, text string) {
	alive := before.Phase == starting || before.Phase.serving()
	switch {
	case alive && ev == onExitOK:
		return "exited", detail
	case alive && (ev == onExitFailed || ev == onExitUnknown):
		return "crashed", withObstacle(detail, before.Obstacle)
	case before.Phase == launching && (ev == onStartFailed || ev == onStartRefused):
		return "crashed", "could not be started: " + detail
	case before.Phase == starting && ev == onDeadline, s.m.Phase == unhealthy && ev == onHealthFailed:
		return "unhealthy", s.m.Reason
	}
	return "", ""
}

// meaning puts an event that decides on a start or a stop into words. It returns "" for the others.
func (s *supervisor) meaning(before *machine, ev event) string {
	switch ev {
	case onWake:
		return "it was asked for"
	case onRestart:
		return "a restart was asked for"
	case onRoll:
		if s.instance != nil && s.settings != s.instance.SettingsRevision() {
			return "its settings have changed"
		}
		return fmt.Sprintf("it is to run revision %d of its service", s.m.Service.Program())
	case onSleep, onStop, onWantAsleep:
		return "it was put to sleep"
	case onWantRunning:
		return "it was not running, and is set to run"
	case onWantStopped:
		return "it is held down"
	case onIdle:
		return fmt.Sprintf("no request for %s", s.m.Service.IdleTimeout)
	case onUnfenced:
		return "its server is in touch with the cluster again"
	case onDeadline:
		if before.Phase == backoff {
			return fmt.Sprintf("restart %d, after its program has ended", s.m.Restarts)
		}
	}
	return ""
}
