package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// KillAll is StopAll without patience: it kills every program.
func (a *Agent) KillAll(ctx context.Context) error {
	a.mu.Lock()
	for _, s := range a.supervisors {
		s.post(func() {
			if s.run != nil && s.run.proc != nil {
				s.signal("kill", s.run.proc.Kill)
			}
		})
	}
	a.mu.Unlock()
	return a.StopAll(ctx)
}

// StopAll ends every program, for a ten that leaves nothing behind. What is desired and
// what was last reported stay, so that the next ten starts again what ran. Before StopAll, requests must
// be kept out; after it comes Close. The error names what still runs when ctx ends.
func (a *Agent) StopAll(ctx context.Context) error {
	a.reports.mute()
	a.mu.Lock()
	a.leaving = true // or a late Changed would start what was just ended
	refs := slices.Collect(maps.Keys(a.supervisors))
	a.mu.Unlock()

	errs := make([]error, len(refs))
	var wg sync.WaitGroup
	for i, ref := range refs {
		wg.Go(func() {
			switch err := a.ask(Because(ctx, "its server stops"), ref, onSleep); api.CodeOf(err) {
			case "", api.CodeNotFound, api.CodeUnavailable: // it has no process any more
			default:
				errs[i] = fmt.Errorf("stop %s: %w", ref, err)
			}
		})
	}
	err := a.commands.end(ctx, api.Ref{}, errCommandClosing)
	wg.Wait()
	return errors.Join(append(errs, err)...)
}
