package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) healthCommand() *cobra.Command {
	return &cobra.Command{
		Use: "health [SERVICE[:ID]]", Short: "Check the cluster and its instances",
		Long: `Shows the problems of the cluster and the health of the running instances, or
only the health of a service or an instance. It waits up to 30 seconds for
instances that are starting. REASON also says when a program has used up its
storage quota, or is slowed down because it prints too much.

The command exits with 1 if a node is not up, the cluster has no leader, one
more failure would leave it without a leader, or a rollout has halted. It also
exits with 1 if an instance is unhealthy, waits for a restart, has failed, is
lost, or fits no node, and if the last run of a job has failed. A bundle that
lacks copies counts too, as does a server without room for a push.`,
		Example:           "  ten health\n  ten health notes:alice",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.healthOfAll(cmd.Context(), "")
			}
			if api.ValidName(args[0]) {
				return a.healthOfAll(cmd.Context(), args[0])
			}
			ref, err := api.ParseRef(args[0])
			if err != nil {
				return refused(cmd, err)
			}
			var h *api.Health
			err = a.call(cmd.Context(), "asking for the health of "+ref.String(), startLimit+answerTime, func(ctx context.Context, c *client.Client) error {
				return a.poll(ctx, func() (done bool, err error) {
					h, err = c.InstanceHealth(ctx, ref)
					return err == nil && !h.Unsettled(), err
				})
			})
			if err != nil {
				return err
			}
			if a.json {
				err = a.printJSON(h)
			} else {
				err = a.printTable(a.healthTable("INSTANCE", []*api.Health{h}))
			}
			return errors.Join(err, verdict([]*api.Health{h}))
		},
	}
}

const (
	startLimit = 30 * time.Second // how long the command waits for what starts
	pollPause  = 250 * time.Millisecond
)

// poll asks again and again until it is done, for startLimit at most. That there was no more time is
// no error.
func (a *app) poll(ctx context.Context, ask func() (done bool, err error)) error {
	end := time.NewTimer(startLimit)
	defer end.Stop()
	ticks, stop := a.tick(pollPause)
	defer stop()
	for {
		if ok, err := ask(); ok || err != nil {
			return err
		}
		select {
		case <-ticks:
		case <-end.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// healthOfAll prints the health of a service, or of the whole cluster for "".
func (a *app) healthOfAll(ctx context.Context, service string) error {
	var problems, list []*api.Health
	var nodes int
	err := a.call(ctx, "asking for the health of all", startLimit+answerTime, func(ctx context.Context, c *client.Client) error {
		if _, err := c.ServerHealth(ctx); err != nil {
			return err
		}
		err := a.poll(ctx, func() (bool, error) {
			instances, err := c.Instances(ctx, client.InstanceQuery{Service: service})
			list = healthOf(instances)
			return !slices.ContainsFunc(list, (*api.Health).Unsettled), err
		})
		if err == nil {
			problems, err = jobProblems(ctx, c, service)
		}
		if err != nil {
			return err
		}
		for _, s := range rollouts(ctx, c, service) {
			if p := s.Problem(); p != nil {
				problems = append(problems, p)
			}
		}
		status, err := c.Cluster(ctx)
		if api.CodeOf(err) == api.CodeForbidden {
			return nil // a tenant may not see the cluster
		}
		if err != nil {
			return err
		}
		if service == "" {
			nodes = len(status.Members)
		}
		problems = append(problemsAbout(service, status.Problems(a.now())), problems...)
		return nil
	})
	if err != nil {
		return err
	}
	bad := verdict(slices.Concat(problems, list))
	if a.json {
		return errors.Join(printList(a, slices.Concat(problems, list)), bad)
	}
	if bad == nil {
		a.noteWell(list, nodes)
	}
	if len(problems) > 0 {
		err = a.printTable(a.healthTable("CLUSTER", problems))
		if len(list) > 0 {
			err = errors.Join(err, a.printf("\n"))
		}
	}
	if len(list) > 0 {
		err = errors.Join(err, a.printTable(a.healthTable("INSTANCE", list)))
	}
	return errors.Join(err, bad)
}

// problemsAbout returns the problems of a service, or all for "".
func problemsAbout(service string, all []api.Health) (problems []*api.Health) {
	for _, h := range all {
		if service == "" || h.About == "service "+service {
			problems = append(problems, &h)
		}
	}
	return problems
}

// noteWell says that nothing has failed, and what may fail soon.
func (a *app) noteWell(list []*api.Health, nodes int) {
	degraded, hindered := 0, 0
	for _, h := range list {
		switch {
		case h.State == api.StateDegraded:
			degraded++
		case h.Reason != "":
			hindered++
		}
	}
	switch {
	case a.aged:
		a.note("nothing else has failed; five seconds without a leader count as a problem: ask again")
	case degraded > 0:
		a.note("nothing has failed, but %d did not pass the last health check", degraded)
	case hindered > 0:
		a.note("nothing has failed, but %d can't work as usual: REASON says why", hindered)
	case nodes > 1:
		a.note("all is well on %d nodes", nodes)
	default:
		a.note("all is well")
	}
}

// healthOf returns the health of the instances that run, or should run.
func healthOf(instances []*api.Instance) []*api.Health {
	var list []*api.Health
	for _, in := range instances {
		if h := in.Health(); h.State.Live() || h.State == api.StatePending || h.Unwell() {
			list = append(list, h)
		}
	}
	return list
}

func (a *app) healthTable(title string, list []*api.Health) *table {
	t := &table{columns: []column{
		{title: title, min: 12},
		{title: "HEALTH", color: healthStyle},
		{title: "STATE", color: stateStyle},
		{title: "SINCE", right: true, drop: 1},
		{title: "REASON", min: 10, optional: true},
	}}
	for _, h := range list {
		since, about := "", h.About
		if !h.Since.IsZero() {
			since = ago(a.now().Sub(h.Since))
		}
		if about == "" {
			about = api.Ref{Service: h.Service, ID: h.ID}.String()
		}
		t.rows = append(t.rows, []string{about, healthWord(h), string(h.State), since, h.Reason})
	}
	return t
}

// healthWord returns a health as one word; "-" for an instance without a program.
func healthWord(h *api.Health) string {
	switch {
	case h.Healthy:
		return "healthy"
	case h.Trouble != "":
		return string(h.Trouble)
	case h.Unwell():
		return "unhealthy"
	case h.State == api.StateDegraded:
		return "degraded"
	case h.Unsettled():
		return "unknown"
	default:
		return "-"
	}
}

func healthStyle(word string) string {
	return map[string]string{
		"healthy": styleGreen, "degraded": styleYellow, "unknown": styleYellow, "waiting": styleYellow,
		"unhealthy": styleRed, "lost": styleRed,
	}[word]
}

// verdict returns the error that makes the command exit with 1; nil if all is well.
func verdict(list []*api.Health) error {
	if slices.ContainsFunc(list, func(h *api.Health) bool { return h.Unwell() || h.Unsettled() }) {
		return errUnwell
	}
	return nil
}
