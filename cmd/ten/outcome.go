package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// patience says how long a command waits for its change to take effect.
type patience struct {
	noWait  bool
	timeout api.Duration // 0: until the outcome
}

func (p *patience) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.noWait, "no-wait", false, "return once the cluster has accepted the change")
	cmd.Flags().Var((*durationFlag)(&p.timeout), "timeout", "how long to wait, in seconds or as 1m30s")
}

// rolloutResult is what became of a change. --json prints it.
type rolloutResult struct {
	Service  string `json:"service"`
	Revision uint64 `json:"revision"`
	Bundle   string `json:"bundle,omitempty"`
	// Outcome is promoted, went_back, halted, superseded, unchanged or failed; rolling or paused if
	// the command has not waited for the end.
	Outcome string `json:"outcome"`
	Reason  string `json:"reason,omitempty"`
}

const (
	outcomePromoted  = string(api.HistoryPromoted)
	outcomeUnchanged = "unchanged"
	outcomeFailed    = "failed" // promoted, but an instance does not start
)

// changeService makes one change of a service, waits for its rollout and prints the outcome.
func (a *app) changeService(ctx context.Context, name string, p patience, change func(*client.Client, context.Context) (*api.Service, error)) error {
	s, err := fetch(ctx, a, "asking for "+name, answerTime, change)
	if err != nil {
		return err
	}
	return a.printRollout(a.awaitRollout(ctx, s, p))
}

// printRollout prints the result of a change and passes its error on.
func (a *app) printRollout(r rolloutResult, err error) error {
	if err != nil && r.Outcome == outcomePromoted {
		r.Outcome, r.Reason = outcomeFailed, err.Error()
	}
	switch {
	case a.json:
		return cmp.Or(err, a.printJSON(r))
	case err != nil:
		return err
	case r.Outcome == outcomePromoted:
		return a.printResult(r, "%s: revision %d is promoted", r.Service, r.Revision)
	case r.Outcome == outcomeUnchanged:
		return a.printResult(r, "%s: revision %d is unchanged", r.Service, r.Revision)
	case r.Outcome == string(api.RolloutPaused):
		return a.printResult(r, "%s: revision %d is paused; 'ten rollout %[1]s resume' continues", r.Service, r.Revision)
	default:
		return a.printResult(r, "%s: revision %d is %s; 'ten rollout %[1]s --wait' follows it", r.Service, r.Revision, r.Outcome)
	}
}

// awaitRollout follows the rollout of a service, as the answer to a change shows it, to its outcome.
// Every outcome but a promotion is an error. Ctrl-C ends the wait, not the rollout.
func (a *app) awaitRollout(ctx context.Context, s *api.Service, p patience) (rolloutResult, error) {
	result := rolloutResult{Service: s.Name, Revision: s.Program(), Bundle: s.Bundle, Outcome: outcomePromoted}
	if s.Rollout == nil {
		return result, nil
	}
	if result.Outcome = string(s.Rollout.State); p.noWait {
		return result, nil
	}
	if p.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.timeout.Std())
		defer cancel()
	}
	var outcome *client.Outcome
	err := a.narrate(ctx, "rolling "+s.Name+" out", func(ctx context.Context, c *client.Client, n *narrator) (err error) {
		say := func(r *api.Rollout) { n.say(string(r.State)+string(r.Phase), progressOf(s.Name, r)) }
		if s.Unbuilt() {
			say(s.Rollout)
			word := "build"
			if s.Image != "" {
				word = "pull"
			}
			a.showBuild(ctx, c, word, s.Name, s.Program())
		}
		outcome, err = c.FollowRollout(ctx, s, say)
		return err
	})
	goesOn := fmt.Sprintf("the rollout goes on: 'ten rollout %s --wait' follows it, 'ten rollout %[1]s abort' takes it back", s.Name)
	switch {
	case isCanceled(err):
		a.tell("note", goesOn)
		return result, err
	case errors.Is(err, context.DeadlineExceeded):
		return result, &hintError{err: fmt.Errorf("wait for the rollout of %s: %w", s.Name, context.DeadlineExceeded), hint: goesOn}
	case err != nil:
		return result, err
	}
	result.Outcome, result.Reason = string(outcome.Kind), outcome.Text
	if outcome.Kind == api.HistoryPromoted && s.Rollout.Pulls {
		result.Revision = outcome.Revision // the former one, if the image is the same
	}
	if ref, err := api.ParseRef(instanceName.FindString(cmp.Or(outcome.Failure, outcome.Text))); err == nil && outcome.Err() != nil && ref.Service == s.Name {
		a.showLastWords(ctx, ref, s.UpdatedAt)
	}
	if outcome.Err() == nil && instanceName.MatchString(outcome.Text) { // it names one that still fails
		a.tell("warning", outcome.Text)
	}
	return result, outcome.Err()
}

// progressOf describes a rollout to somebody who waits for it. A pause never ends by itself.
func progressOf(service string, r *api.Rollout) string {
	if r.State == api.RolloutPaused {
		return fmt.Sprintf("%s; waiting for 'ten rollout %s resume'", r, service)
	}
	return r.String()
}

var instanceName = regexp.MustCompile(`[a-z0-9_-]+:[a-z0-9_-]+`)

// showBuild copies the output of a service's build or pull. The rollout tells whether it worked.
func (a *app) showBuild(ctx context.Context, c *client.Client, word, service string, revision uint64) {
	out := &buildOutput{app: a, word: word}
	err := c.FollowBuild(ctx, service, revision, out)
	if out.flush(); err != nil && ctx.Err() == nil {
		a.tell("warning", "the output of the "+word+" is incomplete: "+err.Error())
	}
}

// showLastWords prints what a failed instance has written since a time: to stderr, or else to stdout.
// The reader of a pipeline's log may have no other way to see it, and must see no secret. An older
// server can't mask them, so nothing is printed.
func (a *app) showLastWords(ctx context.Context, ref api.Ref, since time.Time) {
	const lines = 20
	a.ask(ctx, func(ctx context.Context, c *client.Client) error {
		q := api.LogQuery{Service: ref.Service, Instance: ref.ID, Level: api.Stderr, Limit: 2 * lines}
		entries, err := c.MaskedLogs(ctx, q)
		if len(entries) == 0 || entries[len(entries)-1].Time.Before(since) {
			q.Level = api.Stdout
			entries, err = c.MaskedLogs(ctx, q)
		}
		seen := map[string]bool{"": true} // a program that is started twice says everything twice
		entries = slices.DeleteFunc(entries, func(e api.LogEntry) bool {
			if e.Time.Before(since) || seen[e.Message] {
				return true
			}
			seen[e.Message] = true
			return false
		})
		for _, e := range entries[max(0, len(entries)-lines):] {
			a.tell("log", e.Message)
		}
		return err
	})
}

// awaitStart waits until an instance is healthy, or has fallen asleep already. It polls: no change of
// the state tells that an instance finds no node.
func (a *app) awaitStart(ctx context.Context, c *client.Client, ref api.Ref) error {
	ticks, stop := a.tick(pollPause)
	defer stop()
	for {
		done, err := a.hasStarted(ctx, c, ref)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return about(ref, api.Errorf(api.CodeTimeout, "%s is not healthy in time", ref))
		case done, err != nil && exitCode(err) != exitUnreachable:
			return err
		}
		select {
		case <-ticks:
		case <-ctx.Done(): // the next question fails with the reason
		}
	}
}

func (a *app) hasStarted(ctx context.Context, c *client.Client, ref api.Ref) (bool, error) {
	in, err := c.Instance(ctx, ref)
	if err != nil {
		return false, cmp.Or(ctx.Err(), err)
	}
	switch state := in.State(); {
	case state == api.StateAsleep || state == api.StateStopped:
		return true, nil
	case in.Standing() == string(api.TroubleWaiting):
		return false, &hintError{err: api.Errorf(api.CodeFailed, "%s can't start: %s", ref, in.Observed.Reason), hint: "it starts as soon as it can; 'ten plan' says more"}
	case !in.SettingsObserved() || in.Observed.Generation != in.Generation: // no report of this start yet
		return false, nil
	case state == api.StateFailed || state == api.StateUnhealthy:
		if again, err := movesOn(ctx, c, in); again || err != nil {
			return false, err
		}
		a.showLastWords(ctx, ref, in.CreatedAt)
		return false, about(ref, api.Errorf(api.CodeFailed, "%s failed: %s", ref, in.Observed.Reason))
	default:
		return in.Accepts() && in.Observed.Healthy, nil
	}
}
