package agent

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/diagnose"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Transcript is implemented by an Output that can tell what a program has printed.
type Transcript interface {
	// Tail returns the last lines since a time. It waits a while for lines that are on their way.
	Tail(ctx context.Context, ref api.Ref, since time.Time, wait time.Duration) []string
	// Refusal returns the last line in which the present run has complained of a read-only file.
	Refusal(ref api.Ref) string
}

const (
	// A failed start waits up to startWait for its last lines. Requests wait for the restart after a
	// crash, so a crash waits only crashWait.
	startWait = 2 * time.Second
	crashWait = 250 * time.Millisecond
	// crashLines is how old a line may be that explains a crash.
	crashLines = 5 * time.Second
)

const reasonBackground = "it went to the background: a program has to stay in the foreground " +
	"(or it had nothing to do: it ended with exit code 0 before it accepted connections)"

// Mask returns a function that hides the secrets of services in a line of output, as reasons hide them.
func Mask(services ...*api.Service) func(line string) string {
	var p diagnose.Program
	for _, svc := range services {
		p.Secrets = append(p.Secrets, diagnose.Secrets(svc.Env, svc.SecretEnv)...)
	}
	slices.SortFunc(p.Secrets, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }) // one may contain another
	p.Secrets = slices.Compact(p.Secrets)
	return p.Mask
}

// program returns what is known of the run. An adopted run has no spec, and gets no advice on paths.
func (s *supervisor) program() diagnose.Program {
	svc := s.m.Service
	p := diagnose.Program{Spec: s.run.spec, Secrets: diagnose.Secrets(svc.Env, svc.SecretEnv)}
	if old := s.run.svc; old != nil && old != svc {
		p.Secrets = append(diagnose.Secrets(old.Env, old.SecretEnv), p.Secrets...)
	}
	if c, ok := s.agent.cfg.Drivers[s.run.rec.Driver].(driver.Confiner); ok {
		p.Unseen = c.Unseen
		if s.run.svc == nil {
			p.Spec = driver.Spec{Dir: svc.Workdir, Writable: svc.Writable, Hidden: s.agent.cfg.Hidden}
			p.Unseen = func(driver.Spec, string) string { return "" }
		}
		if s.run.svc == nil && svc.Image != "" {
			p.Spec.Image = &driver.Image{}
		}
	}
	files := s.run.spec
	if s.run.svc == nil && svc.Bundle != "" && s.agent.hasBundle(s.ref, svc) {
		files.App, _ = s.agent.appDir(s.agent.ctx, s.ref, svc, svc.Isolation) // or it has no files with secrets
		files.Dir = filepath.Join(driver.AppDir, strings.TrimPrefix(svc.Workdir, driver.AppDir))
	}
	files.Dir = cmp.Or(files.Dir, svc.Workdir)
	p.Secrets = append(p.Secrets, diagnose.FileSecrets(&files)...)
	slices.SortStableFunc(p.Secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	return p
}

// cause returns the line of the run's output that names its error, and what to do; "" for none. It is
// the one thing that the supervisor's goroutine waits for: every answer must have the whole reason.
func (s *supervisor) cause() string {
	out, ok := s.agent.cfg.Output.(Transcript)
	if !ok || s.m.Phase != starting && !s.m.Phase.serving() {
		return ""
	}
	since, wait := s.run.began, startWait
	if s.m.Phase.serving() {
		s.agent.moveGate(s.ref, gateDown, api.Endpoint{}) // no request may go to the ended program meanwhile
		if recent := s.agent.cfg.Now().Add(-crashLines); recent.After(since) {
			since = recent
		}
		wait = crashWait
	}
	if s.run.proc == nil {
		_ = s.agent.cfg.Output.Close(s.ref) // empties the pipes; putAway tries again, and tells
	} else {
		wait = 0 // the program runs, and may have to be ended at once
	}
	line, advice := s.program().Explain(out.Tail(s.agent.ctx, s.ref, since, wait))
	if advice == "" && s.m.Phase == starting && s.run.spec.Root == "" {
		advice = strings.Join(unreadableSettings(&s.run.spec), "; ")
	}
	return joinReasons(line, advice)
}

// refusal says what to do if the running program has complained of a read-only file.
func (s *supervisor) refusal() string {
	out, ok := s.agent.cfg.Output.(Transcript)
	if !ok || s.run.refusal != "" {
		return s.run.refusal
	}
	if line := out.Refusal(s.ref); line != "" {
		if _, s.run.refusal = s.program().Explain([]string{line}); s.run.refusal != "" {
			s.agent.cfg.Logger.Warn(s.run.refusal, "instance", s.ref)
		}
	}
	return s.run.refusal
}

// whyLate says why a starting program accepts no connections; "" if nothing tells.
func (s *supervisor) whyLate() string {
	if s.m.Phase != starting || s.run == nil {
		return ""
	}
	if why := s.run.unhealthy; why != "" {
		return joinReasons(fmt.Sprintf("did not pass its health check within the startup_timeout of %s: %s", s.m.Service.StartupTimeout, why), s.cause())
	}
	if wrong := s.otherPorts(); wrong != "" {
		return wrong
	}
	if cause := joinReasons(s.cause(), s.noPorts()); cause != "" {
		return tooSlow(s.m.Service) + "; " + cause
	}
	return ""
}

// refreshView has the driver show the program its directory as it changes, until the run is put away.
//
//nolint:contextcheck // the work lasts as long as the run, not as long as a caller
func (s *supervisor) refreshView() {
	d, ok := s.agent.cfg.Drivers[s.run.rec.Driver].(driver.Refresher)
	if !ok || s.m.Service.Image != "" {
		return
	}
	ctx, cancel := context.WithCancel(s.agent.ctx)
	s.run.endView = cancel
	d.Refresh(ctx, s.run.proc.Handle(), func(err error) {
		s.agent.cfg.Logger.Warn("the program sees a change of its directory only after a restart", "instance", s.ref, "error", err)
	})
}
