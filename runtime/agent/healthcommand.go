package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/bundle"
)

// What Docker takes where a HEALTHCHECK says nothing.
const (
	imageHealthInterval = 30 * time.Second
	imageHealthRetries  = 3
	commandHealthLimit  = 30 * time.Second
)

var errHealthLimit = errors.New("it has run past its limit")

// healthCommand is a command that tells whether a running program is healthy.
type healthCommand struct {
	bundle.ImageHealth
	ofImage bool
	svc     *api.Service
	rec     records.Record // of the program
	app     app
}

// commandChecks is how the checks by a run's command have gone. One check at a time uses it.
type commandChecks struct {
	due    time.Time
	passed bool
	fails  int // in a row
}

// healthCommandOf returns the service's health command, or else its image's; nil for none.
func (a *Agent) healthCommandOf(ctx context.Context, svc *api.Service, rec records.Record) (*healthCommand, error) {
	if svc.Health != "" || svc.HealthCommand == api.HealthNone || svc.HealthCommand == "" && svc.Image == "" || rec.Bundle != svc.RunBundle() {
		return nil, nil //nolint:nilnil // none; a program of another revision is about to be replaced
	}
	c := &healthCommand{svc: svc, rec: rec}
	var err error
	if c.app, err = a.appOf(ctx, rec.Ref, svc, &c.rec); err != nil {
		return nil, err
	}
	if svc.HealthCommand != "" {
		c.ImageHealth = bundle.ImageHealth{Command: Shell(svc.HealthCommand), Retries: 1}
		return c, nil
	}
	if h := c.app.image.Health; h != nil && len(h.Command) > 0 {
		c.ImageHealth, c.ofImage = *h, true
		c.Interval, c.Retries = cmp.Or(c.Interval, imageHealthInterval), cmp.Or(c.Retries, imageHealthRetries)
		if svc.HealthInterval != api.DefaultHealthInterval {
			c.Interval = 0
		}
		return c, nil
	}
	return nil, nil //nolint:nilnil // none
}

// checkByCommand runs a program's health command if that is due. It returns an error once the command has
// failed as often as the image allows.
func (a *Agent) checkByCommand(ctx context.Context, r *run, svc *api.Service, rec records.Record) error {
	checks, now := &r.commandChecks, a.cfg.Now()
	onTrial := unpromoted(svc) // then every failure counts at once
	if now.Before(checks.due) && !onTrial {
		return nil
	}
	c, err := a.healthCommandOf(ctx, svc, rec)
	if c == nil {
		a.logError("health command unknown", rec.Ref, err)
		return nil
	}
	freezes := r.freezes.Load()
	err = a.runHealthCommand(ctx, c)
	switch {
	case err == nil:
		checks.passed, checks.fails = true, 0
	case api.IsShortage(err):
		return err
	case errors.Is(err, errHealthLimit) && (freezes%2 != 0 || r.freezes.Load() != freezes):
		return nil // it has waited for a frozen program
	case checks.passed || now.Sub(r.began) >= c.StartPeriod:
		if checks.fails++; checks.fails >= c.Retries || onTrial {
			return err
		}
	}
	checks.due = now.Add(c.Interval)
	return nil
}

// passesCommand returns why a program on trial does not pass its health command, if it has one.
func (a *Agent) passesCommand(ctx context.Context, svc *api.Service, rec records.Record) error {
	c, err := a.healthCommandOf(ctx, svc, rec)
	if c == nil {
		return err
	}
	return a.runHealthCommand(ctx, c)
}

func (a *Agent) runHealthCommand(ctx context.Context, c *healthCommand) error {
	limit := cmp.Or(c.Timeout, commandHealthLimit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w of %s", errHealthLimit, limit))
	defer cancel()
	err := a.runBeside(ctx, c)
	switch {
	case err == nil:
		return nil
	case c.ofImage:
		return fmt.Errorf(`the image's health check: %w (health or health_command replaces it, health_command = "none" turns it off)`, err)
	default:
		return fmt.Errorf("health_command: %w", err)
	}
}

// runBeside runs a health command in the surroundings of its program.
func (a *Agent) runBeside(ctx context.Context, c *healthCommand) error {
	runtime.LockOSThread() // see [driver.Spec.Attached]
	defer runtime.UnlockOSThread()
	ref := c.rec.Ref
	x, err := a.newExecution(ctx, ref, c.svc)
	if err != nil {
		return err
	}
	p, err := a.makePlace(ref, c.svc, c.rec.Port)
	if err != nil {
		return err
	}
	p.app, p.beside = c.app, c.rec.Handle
	if err := x.plan(p, Task{Command: c.Command, Expand: !c.ofImage}); err != nil {
		return err
	}
	from, to, err := os.Pipe()
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // only read
	printed, copied := &tail{to: io.Discard}, make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(printed, from)
	}()
	x.spec.Stdout, x.spec.Stderr = to, to
	code, err := x.run(ctx, func() {}, func() {})
	_, _ = to.Close(), from.SetReadDeadline(time.Now().Add(crashWait)) // the command may have passed the pipe on
	<-copied
	if err != nil || code == 0 {
		return err
	}
	return errors.New(withObstacle(fmt.Sprintf("%s ended with exit code %d", filepath.Base(c.Command[0]), code), x.explain(printed.lines())))
}
