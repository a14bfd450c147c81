package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/within"
)

func (a *app) runOnceCommand() *cobra.Command {
	var req api.RunRequest
	var noWait bool
	cmd := &cobra.Command{
		Use: "run SERVICE[:ID] (--job NAME | -- COMMAND [ARG...])", Short: "Run a command or a job once",
		Long: `Runs a command, or a job of the service, once. With SERVICE:ID it has that
instance's environment and data, and a sleeping instance stays asleep. With
SERVICE alone a command runs on any suitable server, without data, and a job
runs wherever its schedule would run it.

ten prints the output and exits with the command's exit code, or with 8 if there
is none. Ctrl-C cancels the run. A lost connection does not: 'ten jobs history'
keeps the command line, its output and its exit code. The command gets no input;
'ten exec' gives it input and a terminal.`,
		Example:           "  ten run notes:alice -- ./report\n  ten run notes:alice --job report\n  ten run notes --job report --no-wait",
		ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := readRunArgs(&req, args, cmd.ArgsLenAtDash()); err != nil {
				return refused(cmd, err)
			}
			if a.inputIsFile() {
				a.tell("warning", "the command gets no input; 'ten exec' passes standard input on")
			}
			return a.withClient(func(c *client.Client) error { return a.runOnce(cmd.Context(), c, req, noWait) })
		},
	}
	cmd.Flags().StringVar(&req.Job, "job", "", "`name` of the job to run")
	cmd.Flags().Var((*durationFlag)(&req.Timeout), "timeout", "end the run after this long (default: the job's, or 1h)")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "print the run's id and do not wait")
	return cmd
}

// inputIsFile reports whether a file was redirected to standard input. A pipe says nothing: most
// pipelines give one to every command.
func (a *app) inputIsFile() bool {
	f, ok := a.stdin.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular() && info.Size() > 0
}

func readRunArgs(req *api.RunRequest, args []string, dash int) error {
	switch {
	case len(args) == 0 || dash == 0:
		return errors.New("name a service or an instance; 'ten serve' starts the server")
	case len(args) == 1 && req.Job == "":
		return errors.New("give a command after --, or --job; 'ten spawn' starts an instance;\n  " + imageHint)
	case len(args) > 1 && dash != 1:
		return errors.New("put -- before the command")
	}
	ref, err := parseRunTarget(args[0])
	if err != nil {
		return err
	}
	req.Service, req.Instance, req.Command = ref.Service, ref.ID, args[1:]
	return req.Validate()
}

// parseRunTarget reads SERVICE or SERVICE:ID.
func parseRunTarget(arg string) (api.Ref, error) {
	if api.ValidName(arg) {
		return api.Ref{Service: arg}, nil
	}
	return api.ParseRef(arg)
}

// withClient is [app.call] without a limit and without a progress line, which would mix with output.
func (a *app) withClient(f func(*client.Client) error) error {
	c, err := a.connect()
	if err != nil {
		return &usageError{cmd: "ten", err: err}
	}
	defer c.Close()
	return f(c)
}

func (a *app) runOnce(ctx context.Context, c *client.Client, req api.RunRequest, noWait bool) error {
	ids, err := runTargets(ctx, c, req)
	if err != nil {
		return err
	}
	var runs []*api.Run
	var errs []error
	for _, req.Instance = range ids {
		r, err := c.StartRun(ctx, req)
		if err == nil {
			runs = append(runs, r)
		} else if errs = append(errs, err); api.CodeOf(err) != api.CodeConflict {
			break
		}
	}
	for i, r := range runs {
		switch {
		case noWait && a.json:
			err = a.printJSONLine(r)
		case noWait:
			err = a.printf("%s\n", r.ID)
		default:
			err = a.awaitRun(ctx, c, r, len(ids) == 1)
		}
		if ctx.Err() != nil {
			a.cancelRuns(ctx, c, runs[i:])
			return ctx.Err()
		}
		if errs = append(errs, err); err != nil && exitCode(err) == exitUnreachable {
			break
		}
	}
	return errors.Join(errs...)
}

// runTargets returns the ids of the instances that a request means; "" is the service itself.
func runTargets(ctx context.Context, c *client.Client, req api.RunRequest) (ids []string, _ error) {
	if req.Job == "" || req.Instance != "" {
		return []string{req.Instance}, nil
	}
	s, err := c.Service(client.Consistent(ctx), req.Service)
	if err != nil {
		return nil, err
	}
	if j, ok := s.Jobs[req.Job]; !ok || j.Per == api.PerService {
		return []string{""}, nil
	}
	all, err := c.Instances(ctx, client.InstanceQuery{Service: req.Service})
	for _, in := range all {
		if in.Desired != api.DesiredStopped && !in.IsSpare() {
			ids = append(ids, in.ID)
		}
	}
	if err == nil && len(ids) == 0 {
		err = api.Errorf(api.CodeNotFound, "run job %s: service %s has no instance that runs or sleeps", req.Job, req.Service)
	}
	return ids, err
}

// awaitRun prints the output of a run until it has ended. Only a single run passes its exit code on.
func (a *app) awaitRun(ctx context.Context, c *client.Client, r *api.Run, single bool) error {
	if !single {
		a.note("%s, run %s:", r.Target(), r.ID)
	}
	ended, err := c.ReadRun(ctx, r.ID, true, a.outputPrinter())
	if err != nil {
		return &hintError{err, fmt.Sprintf("the run may go on: see 'ten jobs log -f %s'", r.ID)}
	}
	if a.json {
		err = a.printJSONLine(ended)
	}
	switch {
	case err != nil, ended.State == api.RunSucceeded:
		return err
	case single && ended.ExitCode != nil:
		return &toldError{commandExit(*ended.ExitCode)}
	}
	return api.Errorf(api.CodeFailed, "run %s of %s: %s", r.ID, r.Target(), ended.Reason)
}

// outputPrinter returns a function that prints parts of a run's output, and why the run waits. It
// escapes control characters if there is a terminal. With --json all output goes to stderr.
func (a *app) outputPrinter() func(*api.RunOutput) error {
	said := map[string]bool{"": true}
	once := func(what, why string) {
		if !said[why] {
			said[why] = true
			a.note("%s: %s", what, cleanText(why))
		}
	}
	return func(part *api.RunOutput) error {
		if part.Run.State == api.RunPending {
			once("the run waits", part.Run.Reason)
		}
		once("the output can't be read", part.Missing)
		for _, p := range part.Pieces {
			w, terminal := a.stdout, a.screen.out
			if p.Stream == api.Stderr || a.json {
				w, terminal = a.stderr, a.screen.err
			}
			if terminal {
				lines := strings.Split(string(p.Data), "\n")
				for i := range lines {
					lines[i] = cleanLine(lines[i])
				}
				p.Data = []byte(strings.Join(lines, "\n"))
			}
			if _, err := w.Write(p.Data); err != nil {
				return fmt.Errorf("write output: %w", err)
			}
		}
		return nil
	}
}

// cancelRuns cancels runs after ctx has ended.
func (a *app) cancelRuns(ctx context.Context, c *client.Client, runs []*api.Run) {
	for _, r := range runs {
		err := within.Limit(ctx, 5*time.Second, func(ctx context.Context) error {
			_, err := c.CancelRun(ctx, r.ID)
			return err
		})
		if err != nil {
			a.note("run %s may go on, see 'ten jobs history': %s", r.ID, cleanText(err.Error()))
			return
		}
	}
}
