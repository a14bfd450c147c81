package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/server/config"
)

const rolloutHelp = `Without an action, shows the rollouts that are under way. The actions are:

  pause    move no further instance
  resume   continue after a pause, or try again after a halt
  promote  give the revision to all instances now, without further trials
  abort    take all instances back to the promoted revision

All but pause wait for the outcome, and exit with 8 if the revision fails.

` + defaultService

func (a *app) rolloutCommand() *cobra.Command {
	var p patience
	var wait bool
	actions := func(context.Context) []string { return []string{"pause", "resume", "promote", "abort"} }
	cmd := &cobra.Command{
		Use: "rollout [SERVICE] [pause|resume|promote|abort]", Short: "Show, pause, resume, promote or abort a rollout", Long: rolloutHelp,
		Example: "  ten rollout\n  ten rollout notes pause\n  ten rollout notes --wait",
		Args:    between(0, 2), ValidArgsFunction: complete(2, a.serviceNames, actions),
		RunE: func(cmd *cobra.Command, args []string) error {
			action, args := cutAction(args)
			switch {
			case len(args) > 1:
				return refused(cmd, &api.FieldError{Field: "action", Got: args[1], Want: "pause, resume, promote or abort"})
			case action == "" && wait:
				return a.followLatest(cmd, args, p)
			case action == "":
				return a.showRollouts(cmd.Context(), args)
			}
			name, err := a.chooseService(cmd, args, (*client.Client).RollingServices, noRollout)
			if err != nil {
				return err
			}
			p.noWait = p.noWait || action == api.ActionPause
			return a.changeService(cmd.Context(), name, p, func(c *client.Client, ctx context.Context) (*api.Service, error) {
				return c.SteerRollout(ctx, name, action)
			})
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait for the outcome of the service's newest revision")
	p.addFlags(cmd)
	return cmd
}

const noRollout = "no rollout is under way"

// cutAction takes the action out of the arguments. It may come first, as with kubectl.
func cutAction(args []string) (api.RolloutAction, []string) {
	for i, arg := range slices.Backward(args) {
		if action := api.RolloutAction(arg); slices.Contains(api.RolloutActions(), action) {
			return action, slices.Concat(args[:i], args[i+1:])
		}
	}
	return "", args
}

// followLatest waits for the outcome of a service's newest revision. A revision that went back
// before the command began is a failure too: a pipeline must not pass because it asked late.
func (a *app) followLatest(cmd *cobra.Command, args []string, p patience) error {
	ctx := cmd.Context()
	name, err := a.chooseService(cmd, args, (*client.Client).Services, "there is no service")
	if err != nil {
		return err
	}
	h, err := fetchWith(ctx, a, "reading the history", answerTime, (*client.Client).History, name)
	if err != nil {
		return err
	}
	result, err := a.awaitRollout(ctx, h.Service, p)
	failure := ""
	for _, e := range slices.Backward(h.Entries) {
		if err != nil || e.Kind == api.HistoryRevision || e.Kind == api.HistoryRollback {
			break
		}
		if e.Kind == api.HistoryFailed {
			failure = e.Text
		}
		if e.Kind == api.HistoryWentBack {
			result = rolloutResult{Service: name, Revision: e.Revision, Outcome: string(e.Kind), Reason: e.Text}
			err = (&client.Outcome{HistoryEntry: e, Service: h.Service, Failure: failure}).Err()
		}
	}
	if err == nil && failure != "" {
		err = api.Errorf(api.CodeFailed, "revision %d of service %s is promoted, but %s", result.Revision, name, failure)
	}
	return a.printRollout(result, err)
}

func (a *app) showRollouts(ctx context.Context, args []string) error {
	rolling, err := fetch(ctx, a, "listing rollouts", answerTime, func(c *client.Client, ctx context.Context) ([]*api.Service, error) {
		if len(args) == 0 {
			return c.RollingServices(ctx)
		}
		s, err := c.Service(ctx, args[0])
		return []*api.Service{s}, err
	})
	if api.CodeOf(err) == api.CodeNotFound { // the word may be an action of another tool: status, undo
		return &hintError{err: err, hint: "'ten rollout' alone shows all rollouts; its actions are pause, resume, promote and abort; 'ten rollback' undoes a deploy"}
	}
	if err != nil {
		return err
	}
	rolling = slices.DeleteFunc(rolling, func(s *api.Service) bool { return s.Rollout == nil })
	err = printRows(a, rolling, noRollout+"; 'ten history' shows the past ones", rolloutTable)
	if !a.json {
		a.noteRollouts(slices.DeleteFunc(rolling, func(s *api.Service) bool { return s.Halted() == "" }))
	}
	return err
}

func rolloutTable(rolling []*api.Service) *table {
	t := &table{columns: []column{{title: "SERVICE", min: 12}, {title: "STATE"}, {title: "PHASE", drop: 1, optional: true}, {title: "PROGRESS", min: 20}}}
	for _, s := range rolling {
		t.rows = append(t.rows, []string{s.Name, string(s.Rollout.State), string(s.Rollout.Phase), s.Rollout.String()})
	}
	return t
}

const defaultService = `The default service is that of ./tenement.toml, else the only one that fits.`

// chooseService returns the service that the argument names. Without an argument it returns the only
// listed service. If ./tenement.toml declares services, no others count.
func (a *app) chooseService(cmd *cobra.Command, args []string, list func(*client.Client, context.Context) ([]*api.Service, error), none string) (string, error) {
	if len(args) > 0 {
		if !api.ValidName(args[0]) {
			return "", refused(cmd, &api.FieldError{Field: "service", Got: args[0], Want: "the name of a service"})
		}
		return args[0], nil
	}
	here := config.ServiceNames(".")
	if len(here) == 1 {
		return here[0], nil
	}
	all, err := fetch(cmd.Context(), a, "listing services", answerTime, list)
	if err != nil {
		return "", err
	}
	var names []string
	for _, s := range all {
		if len(here) == 0 || slices.Contains(here, s.Name) {
			names = append(names, s.Name)
		}
	}
	switch own := nameOfDirectory("."); {
	case len(names) == 0:
		return "", &hintError{err: api.Errorf(api.CodeNotFound, "%s", none), hint: "'ten service list' lists the services and their rollouts"}
	case len(names) == 1:
		return names[0], nil
	case len(here) == 0 && slices.Contains(names, own): // as 'ten deploy' chooses
		return own, nil
	default:
		return "", refused(cmd, fmt.Errorf("name the service: %s", someOf(names)))
	}
}

// rollouts returns the services that are being rolled out. It returns nil if the server is too old to
// tell, or if the token may not ask.
func rollouts(ctx context.Context, c *client.Client, service string) []*api.Service {
	all, err := c.RollingServices(ctx)
	if err != nil {
		return nil
	}
	explainPulls(ctx, c, all)
	return slices.DeleteFunc(all, func(s *api.Service) bool {
		return s.Rollout == nil || service != "" && s.Name != service
	})
}

// noteRollouts says how far each rollout is, and what to do if it has halted.
func (a *app) noteRollouts(rolling []*api.Service) {
	for _, s := range rolling {
		text := s.Halted()
		if text == "" {
			text = "service " + s.Name + " is being rolled out: " + rolloutText(s)
		}
		a.note("%s", cleanText(text))
	}
}
