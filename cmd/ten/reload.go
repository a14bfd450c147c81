package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) reloadCommand() *cobra.Command {
	var p patience
	cmd := &cobra.Command{
		Use: "reload", Short: "Make the server read tenement.toml again",
		Long: `Makes the server on this machine read tenement.toml again. If the file has a
mistake, the command prints it and the server keeps its configuration.

The command waits until changed services are rolled out and new instances are
healthy. It exits with 8 if one of them fails.

The server hands over to a new process of the binary on disk, as in 'ten upgrade'.
A new port or data directory needs a restart of the server. 'ten restart SERVICE'
loads an app's new code.`,
		Example: "  ten reload",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.aged = true // the answer comes from the old server, which has no leader any more
			var before uint64
			var receivers []*api.Receiver
			out, err := fetch(cmd.Context(), a, "reloading", waitTime, func(c *client.Client, ctx context.Context) (*api.UpgradeResult, error) {
				if _, err := c.Services(ctx); err != nil {
					return nil, err
				}
				before = c.Index()
				receivers, _ = c.Receivers(ctx) // an older server has none
				return c.Upgrade(ctx, api.UpgradeRequest{})
			})
			if api.CodeOf(err) == api.CodeFailed {
				return &hintError{err: err, hint: "the new configuration is not in use: correct it and run 'ten reload' again"}
			}
			if err != nil {
				return err
			}
			if err := a.printResult(out, "the server has read its configuration again"); err != nil {
				return err
			}
			if s, err := fetch(cmd.Context(), a, "asking for warnings", answerTime, (*client.Client).TLSStatus); err == nil { // the reload has worked
				for _, w := range s.Warnings {
					a.tell("warning", w)
				}
			}
			a.warnOfDeclared(cmd.Context(), receivers)
			return a.awaitFile(cmd.Context(), before, p)
		},
	}
	p.addFlags(cmd)
	return cmd
}

// awaitFile waits for the effects of a file that was applied after an index of the state.
func (a *app) awaitFile(ctx context.Context, after uint64, p patience) error {
	services, failures := fetch(ctx, a, "listing services", answerTime, (*client.Client).Services)
	for _, s := range services {
		if s.Source != api.SourceFile {
			continue
		}
		if s.Rollout != nil && (p.noWait || s.Revision <= after && s.Halted() == "") {
			a.noteRollouts([]*api.Service{s})
			continue
		}
		_, err := a.awaitRollout(ctx, s, p)
		if err == nil && s.Rollout != nil {
			a.tell("progress", fmt.Sprintf("%s: revision %d is promoted", s.Name, s.Program()))
		}
		if err == nil && !p.noWait {
			err = a.awaitDeclared(ctx, s, after, p)
		}
		if failures = errors.Join(failures, err); ctx.Err() != nil {
			break
		}
	}
	return failures
}

// awaitDeclared waits for the instances of a service that the file has added or changed.
func (a *app) awaitDeclared(ctx context.Context, s *api.Service, after uint64, p patience) error {
	return a.call(ctx, "starting instances of "+s.Name, cmp.Or(p.timeout.Std(), waitTime), func(ctx context.Context, c *client.Client) error {
		all, err := c.Instances(ctx, client.InstanceQuery{Service: s.Name})
		if err != nil {
			return err
		}
		if s.Revision > after && !slices.ContainsFunc(all, func(in *api.Instance) bool { return in.Desired != api.DesiredStopped }) {
			a.tell("note", fmt.Sprintf("no instance has tried the command of %s; 'ten spawn %[1]s:one' starts one", s.Name))
		}
		for _, in := range all {
			if in.Source != api.SourceFile || in.Revision <= after {
				continue
			}
			if err := a.awaitStart(ctx, c, in.Ref()); err != nil {
				return err
			}
		}
		return nil
	})
}
