package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/server/config"
)

// alertsAndReceivers is what `ten alerts --json` prints.
type alertsAndReceivers struct {
	Alerts    []*api.Alert    `json:"alerts"`
	Receivers []*api.Receiver `json:"receivers"`
}

func (a *app) alertsCommand() *cobra.Command {
	return alone(&cobra.Command{
		Use: "alerts", Short: "Show the alerts that hold, and where they are told",
		Long: `Shows the alerts that hold, the most urgent first. The receivers follow, each with
its last delivery or the reason why that has failed. It works without a leader.`,
		Example: "  ten alerts\n  ten alerts --json | jq .alerts",
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.showAlerts(cmd.Context()) },
	}, a.alertsSetCommand(), withCertsHint(a.alertsRemoveCommand()), withCertsHint(a.alertsTestCommand()))
}

func (a *app) showAlerts(ctx context.Context) error {
	var all alertsAndReceivers
	var unread error // the alerts matter more
	err := a.call(ctx, "asking for alerts", answerTime, func(ctx context.Context, c *client.Client) (err error) {
		if all.Alerts, err = c.Alerts(ctx); err == nil {
			all.Receivers, unread = c.Receivers(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	if a.json {
		return errors.Join(a.printJSON(all), unread)
	}
	if err := cmp.Or(printRows(a, all.Alerts, "no alert holds", a.alertTable), unread); err != nil {
		return err
	}
	if len(all.Alerts) > 0 && len(all.Receivers) > 0 {
		err = a.printf("\n")
	}
	err = errors.Join(err, printRows(a, all.Receivers, "nobody is told of alerts: 'ten alerts set' names a receiver", a.receiverTable))
	for _, r := range all.Receivers {
		if r.Status.Problem != "" {
			a.tell("warning", "receiver "+r.Name+": "+r.Status.Problem)
		}
		a.warnOfReceiver(r)
	}
	return err
}

func (a *app) warnOfReceiver(r *api.Receiver) {
	for _, w := range r.Warnings {
		a.tell("warning", "receiver "+r.Name+": "+w)
	}
}

// warnOfDeclared tells what a reload has done to the receivers that there were before it.
func (a *app) warnOfDeclared(ctx context.Context, before []*api.Receiver) {
	after, _ := fetch(ctx, a, "listing receivers", answerTime, (*client.Client).Receivers) // the reload has worked
	for _, r := range after {
		if r.Source != api.SourceFile {
			continue
		}
		if slices.ContainsFunc(before, func(was *api.Receiver) bool { return was.Name == r.Name && was.Source == api.SourceAPI }) {
			a.tell("warning", fmt.Sprintf("[alert.%s] has replaced the receiver that 'ten alerts set' or Terraform had made: to have both, rename the table and set %[1]s again", r.Name))
		}
		a.warnOfReceiver(r)
	}
}

func (a *app) alertTable(all []*api.Alert) *table {
	t := &table{columns: []column{{title: "ALERT"}, {title: "SINCE", right: true, drop: 1}, {title: "SUMMARY", min: 20}}}
	for _, one := range all {
		t.rows = append(t.rows, []string{string(one.Kind), ago(a.now().Sub(one.Since)), one.Summary})
	}
	return t
}

func (a *app) receiverTable(all []*api.Receiver) *table {
	t := &table{columns: []column{
		{title: "RECEIVER"},
		{title: "TYPE"},
		{title: "TO", min: 12},
		{title: "FOR", min: 8, drop: 1},
		{title: "AFTER", right: true, drop: 2},
		{title: "REPEAT", right: true, drop: 3},
		{title: "FILE OF", optional: true, min: 8},
		{title: "LAST DELIVERY"},
	}}
	for _, r := range all {
		last := "none yet"
		if s := r.Status; s.Problem != "" {
			last = "failing for " + ago(a.now().Sub(s.FailingSince))
		} else if s.TestedAt.After(s.DeliveredAt) {
			last = ago(a.now().Sub(s.TestedAt)) + " ago (test)"
		} else if !s.DeliveredAt.IsZero() {
			last = ago(a.now().Sub(s.DeliveredAt)) + " ago"
		}
		chosen := "all"
		if len(r.Kinds) > 0 {
			chosen = strings.Join(retyped[string](r.Kinds), ",")
		}
		if len(r.Services) > 0 {
			chosen += " of " + strings.Join(r.Services, ",")
		}
		r.SetDefaults()
		t.rows = append(t.rows, []string{
			r.Name, string(r.Type), cmp.Or(strings.Join(r.To, ","), r.Host), chosen, r.After.String(), r.Repeat.String(), strings.Join(r.DeclaredBy, ","), last,
		})
	}
	return t
}

func retyped[To, From ~string](all []From) (out []To) {
	for _, s := range all {
		out = append(out, To(s))
	}
	return out
}

func (a *app) receiverNames(ctx context.Context) []string {
	return named(ctx, a, (*client.Client).Receivers, func(r *api.Receiver) string { return r.Name })
}

const alertsSetHelp = `Creates or changes a receiver. What you leave out keeps its value. An empty value
removes a setting, as in --kind "". Another URL needs its password again.

  webhook       a URL that takes the JSON that Alertmanager sends, version 4
  alertmanager  the URL of an Alertmanager
  slack         the URL of an incoming webhook
  mail          smtp://USER@HOST:587 with STARTTLS, smtps://USER@HOST:465 with
                TLS, or smtp+insecure://HOST:25 with neither TLS nor login

Other users of this machine can see --url. Give a secret one with --url-file.`

// receiverFlags maps the fields of [api.Receiver] to the flags that set them.
var receiverFlags = map[string]string{ //nolint:gosec // names, no secrets
	"name": "NAME", "type": "--type", "secrets.url": "--url", "secrets.password": "--password-file", "from": "--from", "to": "--to",
	"kinds": "--kind", "services": "--service", "after": "--after", "repeat": "--repeat", "ca": "--ca-file",
}

// delayFlag is a durationFlag that may be 0.
type delayFlag struct{ *durationFlag }

func (d delayFlag) Set(text string) error {
	return (*api.Duration)(d.durationFlag).UnmarshalText([]byte(text))
}

func (a *app) alertsSetCommand() *cobra.Command {
	var asked config.Alert
	var kinds []string
	asked.SetDefaults()
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Name a receiver of alerts, or change one", Long: alertsSetHelp,
		Args: between(1, 1), ValidArgsFunction: complete(1, a.receiverNames),
		Example: `  ten alerts set chat --type slack --url-file slack.url
  ten alerts set ops --type mail --url smtp://ten@mail.example.com \
    --password-file smtp.pw --from ten@example.com --to ops@example.com
  ten alerts set chat --after 5m --kind server_down,quorum_lost`,
		RunE: func(cmd *cobra.Command, args []string) error {
			asked.Name, asked.Kinds = args[0], retyped[api.AlertKind](kinds)
			return a.setReceiver(cmd, &asked)
		},
	}
	f := cmd.Flags()
	f.StringVar((*string)(&asked.Type), "type", "", "`form` of the messages: webhook, alertmanager, slack or mail")
	f.StringVar(&asked.Secrets.URL, "url", "", "`URL` that the messages go to")
	f.StringVar(&asked.URLFile, "url-file", "", "`file` with that URL")
	f.StringVar(&asked.PasswordFile, "password-file", "", "`file` with the password of the URL's user")
	f.StringVar(&asked.From, "from", "", "mail: the sender's `address`")
	f.StringSliceVar(&asked.To, "to", nil, "mail: the `addresses`")
	f.StringSliceVar(&kinds, "kind", nil, "only these `kinds` of alerts")
	f.StringSliceVar(&asked.Services, "service", nil, "only alerts about these `services`")
	f.Var(delayFlag{(*durationFlag)(asked.After)}, "after", "how long an alert must hold until it is told")
	f.Var((*durationFlag)(&asked.Repeat), "repeat", "when an alert that still holds is told again")
	f.BoolVar(&asked.AllowPrivate, "allow-private", false, "let the URL lead to a private, loopback or link-local address")
	f.StringVar(&asked.CAFile, "ca-file", "", "`file` with further roots by which to trust the connection")
	for _, name := range []string{"url-file", "password-file", "ca-file"} {
		must(cmd.MarkFlagFilename(name))
	}
	must(cmd.RegisterFlagCompletionFunc("type", completeFlag(func(context.Context) []string { return retyped[string](api.ReceiverTypes()) })))
	must(cmd.RegisterFlagCompletionFunc("kind", completeFlag(func(context.Context) []string { return retyped[string](api.AlertKinds()) })))
	must(cmd.RegisterFlagCompletionFunc("service", completeFlag(a.serviceNames)))
	return cmd
}

func (a *app) setReceiver(cmd *cobra.Command, flags *config.Alert) error {
	given := cmd.Flags().Changed
	switch {
	case given("url") && given("url-file"):
		return refused(cmd, errors.New("--url and --url-file name two URLs: give one"))
	case (given("url") || given("url-file")) && flags.Secrets.URL+flags.URLFile == "":
		return refused(cmd, errors.New("the URL is empty: give one, or remove the receiver with 'ten alerts rm'"))
	case given("password-file") && flags.PasswordFile == "":
		return refused(cmd, errors.New("--password-file names no file: a URL without a user removes the password"))
	}
	asked, err := flags.Read()
	if err != nil {
		return err
	}
	var set *api.Receiver
	err = a.call(cmd.Context(), "setting receiver "+asked.Name, answerTime, func(ctx context.Context, c *client.Client) error {
		have, err := c.Receiver(client.Consistent(ctx), asked.Name)
		if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeConflict { // a put replaces receivers that can't be read
			have = &api.Receiver{Name: asked.Name}
		} else if err != nil {
			return err
		}
		set, err = c.PutReceiver(ctx, changedReceiver(*have, asked, given), &have.Revision)
		return err
	})
	if fields := slices.Clone(api.FieldsOf(err)); len(fields) > 0 {
		for i, f := range fields {
			if fields[i].Field = cmp.Or(receiverFlags[f.Field], f.Field); f.Field == "secrets.url" && given("url-file") {
				fields[i].Field = "--url-file"
			}
		}
		return refused(cmd, fields)
	}
	if err != nil {
		return err
	}
	a.warnOfReceiver(set)
	return a.printResult(set, "receiver %s is set; 'ten alerts test %[1]s' sends it a message", set.Name)
}

// changedReceiver returns the stored receiver with what the given flags ask for.
func changedReceiver(have, asked api.Receiver, given func(flag string) bool) *api.Receiver {
	if given("type") && asked.Type != api.ReceiverMail {
		have.From, have.To = "", nil
	}
	for flag, take := range map[string]func(){
		"type":          func() { have.Type = asked.Type },
		"from":          func() { have.From = asked.From },
		"to":            func() { have.To = asked.To },
		"kind":          func() { have.Kinds = asked.Kinds },
		"service":       func() { have.Services = asked.Services },
		"after":         func() { have.After = asked.After },
		"repeat":        func() { have.Repeat = asked.Repeat },
		"allow-private": func() { have.AllowPrivate = asked.AllowPrivate },
		"ca-file":       func() { have.CA = asked.CA },
	} {
		if given(flag) {
			take()
		}
	}
	have.Secrets = asked.Secrets
	return &have
}

func (a *app) alertsRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Remove a receiver", Example: "  ten alerts rm chat",
		Args: between(1, 1), ValidArgsFunction: complete(1, a.receiverNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.call(cmd.Context(), "removing receiver "+args[0], answerTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteReceiver(ctx, args[0], nil)
			})
			if err != nil {
				return err
			}
			return a.printResult(nil, "receiver %s is removed", args[0])
		},
	}
}

// testResult is one element of what `ten alerts test --json` prints.
type testResult struct {
	Receiver string `json:"receiver"`
	Problem  string `json:"problem,omitempty"`
}

func (a *app) alertsTestCommand() *cobra.Command {
	return &cobra.Command{
		Use: "test [NAME]", Short: "Send a test message to a receiver, or to all",
		Long: `Has the server that answers send a test message. The command exits with 1 if a
receiver has not taken it, and says why. Real alerts come from whichever server
leads, so try each server with --server.`,
		Example: "  ten alerts test\n  ten alerts test chat",
		Args:    between(0, 1), ValidArgsFunction: complete(1, a.receiverNames),
		RunE: func(cmd *cobra.Command, names []string) error { return a.testReceivers(cmd.Context(), names) },
	}
}

func (a *app) testReceivers(ctx context.Context, names []string) error {
	if len(names) == 0 {
		all, err := fetch(ctx, a, "listing receivers", answerTime, (*client.Client).Receivers)
		if err != nil {
			return err
		}
		if len(all) == 0 {
			return api.Errorf(api.CodeNotFound, "there is no receiver to test: 'ten alerts set' names one")
		}
		for _, r := range all {
			names = append(names, r.Name)
		}
	}
	var results []testResult
	var verdict error
	for _, name := range names {
		err := a.call(ctx, "sending a test to "+name, waitTime, func(ctx context.Context, c *client.Client) error { return c.TestReceiver(ctx, name) })
		result := testResult{Receiver: name}
		if api.CodeOf(err) == api.CodeFailed {
			result.Problem, verdict = err.Error(), errUnwell
		} else if err != nil {
			return err
		}
		results = append(results, result)
		if err := a.printResult(nil, "%s", cmp.Or(result.Problem, fmt.Sprintf("%s has taken the test message", name))); err != nil {
			return err
		}
	}
	if a.json {
		return errors.Join(printList(a, results), verdict)
	}
	return verdict
}
