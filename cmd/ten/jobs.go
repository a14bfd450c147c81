package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) jobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "jobs [SERVICE]", Short: "List jobs, their runs and their output",
		Long: `Lists the jobs of all services, or of one, with their next time and last run.
FAILING counts the instances whose last run has failed or is lost. 'ten run'
starts a job by hand.`,
		Example:           "  ten jobs\n  ten jobs notes\n  ten jobs history notes --failed",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := fetchWith(cmd.Context(), a, "listing jobs", answerTime, (*client.Client).Jobs, strings.Join(args, ""))
			if api.CodeOf(err) == api.CodeNotFound {
				return &hintError{err: err, hint: "'ten jobs' alone lists all jobs, and 'ten run SERVICE --job NAME' starts one"}
			}
			if err != nil {
				return err
			}
			return printRows(a, all, "no jobs; [service.NAME.jobs.JOB] in tenement.toml declares one", a.jobTable)
		},
	}
	cmd.AddCommand(a.jobHistoryCommand(), a.jobLogCommand(), a.jobCancelCommand())
	return cmd
}

func (a *app) jobTable(all []*api.JobStatus) *table {
	t := &table{columns: []column{
		{title: "SERVICE"},
		{title: "JOB"},
		{title: "PER", drop: 1},
		{title: "SCHEDULE", min: 11},
		{title: "NEXT"},
		{title: "LAST", color: runStyle},
		{title: "AGO", right: true, drop: 2},
		{title: "ACTIVE", right: true, drop: 3},
		{title: "FAILING", right: true},
	}}
	for _, j := range all {
		last, since := "-", "-"
		if j.Last != nil {
			last, since = string(j.Last.State), ago(a.now().Sub(j.Last.EndedAt))
		}
		t.rows = append(t.rows, []string{
			j.Service, j.Name, string(cmp.Or(j.Job.Per, api.PerInstance)), cmp.Or(strings.TrimSpace(j.Job.Schedule+" "+j.Job.TimeZone), "by hand"),
			a.timeCell(j.Next), last, since, strconv.Itoa(j.Active), strconv.Itoa(j.Failing),
		})
	}
	return t
}

func (a *app) timeCell(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.In(a.zone).Format(time.DateTime)
}

func runStyle(state string) string {
	return map[api.RunState]string{
		api.RunSucceeded: styleGreen, api.RunPending: styleYellow, api.RunFailed: styleRed, api.RunLost: styleRed,
	}[api.RunState(state)]
}

func (a *app) jobHistoryCommand() *cobra.Command {
	var q api.RunQuery
	cmd := &cobra.Command{
		Use: "history [SERVICE[:ID]]", Short: "List the runs of jobs, commands, builds and pulls", Args: between(0, 1),
		Example:           "  ten jobs history notes:alice\n  ten jobs history notes --job report --failed",
		ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				ref, err := parseRunTarget(args[0])
				if err != nil {
					return refused(cmd, err)
				}
				q.Service, q.Instance = ref.Service, ref.ID
			}
			all, err := fetchWith(cmd.Context(), a, "listing runs", answerTime, (*client.Client).Runs, q)
			if err != nil {
				return err
			}
			return printRows(a, all, "no runs", a.runTable)
		},
	}
	cmd.Flags().StringVar(&q.Job, "job", "", "only the job with this `name`")
	cmd.Flags().BoolVar(&q.Failed, "failed", false, "only runs that have failed or are lost")
	cmd.Flags().IntVarP(&q.Limit, "limit", "n", 50, "the newest `number` of runs")
	return cmd
}

func (a *app) runTable(all []*api.Run) *table {
	t := &table{columns: []column{
		{title: "RUN"},
		{title: "OF", min: 12},
		{title: "WHAT", min: 10},
		{title: "STATE", color: runStyle},
		{title: "EXIT", right: true},
		{title: "STARTED", drop: 2},
		{title: "TOOK", right: true, drop: 1},
		{title: "REASON", min: 10, optional: true},
	}}
	for _, r := range all {
		what, code, took, reason := cmp.Or(r.Job, fit(strings.Join(r.Command, " "), 40)), "-", "-", r.Reason
		if r.Kind == api.RunBuild {
			what = fmt.Sprintf("%s of revision %d", r.Noun(), r.Revision)
		}
		if r.ExitCode != nil {
			code = strconv.Itoa(*r.ExitCode)
		}
		if !r.StartedAt.IsZero() && r.State != api.RunLost {
			took = ago(cmp.Or(r.EndedAt, a.now()).Sub(r.StartedAt))
		}
		if r.Skipped > 0 {
			reason = strings.TrimPrefix(fmt.Sprintf("%s; times skipped meanwhile: %d", reason, r.Skipped), "; ")
		}
		t.rows = append(t.rows, []string{r.ID, r.Target(), what, string(r.State), code, a.timeCell(r.StartedAt), took, reason})
	}
	return t
}

func (a *app) jobLogCommand() *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use: "log RUN", Aliases: []string{"logs"}, Short: "Print the output of a run", Args: between(1, 1),
		Example: "  ten jobs log -f k3vq7hzm2xpa",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(func(c *client.Client) error {
				show, missing := a.outputPrinter(), ""
				_, err := c.ReadRun(cmd.Context(), args[0], follow, func(part *api.RunOutput) error {
					if missing = part.Missing; a.json {
						return a.printJSONLine(part)
					}
					return show(part)
				})
				if err == nil && missing != "" {
					return &toldError{errors.New(missing)}
				}
				return withRunHint(err)
			})
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on until the run has ended")
	return cmd
}

func withRunHint(err error) error {
	if api.CodeOf(err) == api.CodeNotFound {
		return &hintError{err, "'ten jobs history' lists the runs"}
	}
	return err
}

func (a *app) jobCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use: "cancel RUN", Short: "End a run", Args: between(1, 1),
		Long:    `Ends a run and waits for that. The command gets SIGTERM, and SIGKILL 2 s later.`,
		Example: "  ten jobs cancel k3vq7hzm2xpa",
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := fetch(cmd.Context(), a, "ending the run", waitTime, func(c *client.Client, ctx context.Context) (*api.Run, error) {
				r, err := c.CancelRun(ctx, args[0])
				if err != nil || r.State.Ended() {
					return r, err
				}
				return c.ReadRun(ctx, r.ID, true, func(*api.RunOutput) error { return nil })
			})
			if err != nil {
				return withRunHint(err)
			}
			return a.printResult(r, "run %s has ended: %s", r.ID, r.State)
		},
	}
}

// jobProblems returns the failing jobs of a service, or of all with "". Tenants and older servers
// have none to show.
func jobProblems(ctx context.Context, c *client.Client, service string) (problems []*api.Health, _ error) {
	all, err := c.Jobs(ctx, service)
	if code := api.CodeOf(err); code == api.CodeForbidden || code == api.CodeNotFound {
		return nil, nil
	}
	for _, j := range all {
		if p := j.Problem(); p != nil {
			problems = append(problems, p)
		}
	}
	return problems, err
}
