package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) envCommand() *cobra.Command {
	list := &cobra.Command{
		Use: "ls SERVICE[:ID]", Aliases: []string{"list"}, Short: "List the variables, without the values of secrets",
		Example: "  ten env ls notes\n  ten env ls notes:alice",
		Args:    between(1, 1), ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: onServiceOrInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error {
			all, err := a.variables(cmd.Context(), ref)
			if err != nil {
				return err
			}
			a.warnOfVersions(cmd.Context(), ref)
			return printRows(a, all, "no variables; 'ten env set' sets one", variableTable)
		}),
	}
	return group(&cobra.Command{Use: "env", Short: "Set the variables of a service or of one instance"}, list, a.envSetCommand(), a.envUnsetCommand())
}

// onServiceOrInstance is onInstance for a command that also takes a service. Its Ref has no ID.
func onServiceOrInstance(run func(cmd *cobra.Command, ref api.Ref, rest []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case api.ValidName(args[0]):
			return run(cmd, api.Ref{Service: args[0]}, args[1:])
		case strings.Contains(args[0], "="): // the error must not repeat the value
			return refused(cmd, errors.New("name a service or an instance before the variables"))
		default:
			return onInstance(run)(cmd, args)
		}
	}
}

func (a *app) envSetCommand() *cobra.Command {
	var p patience
	var change api.ServiceChange
	var file string
	var secret bool
	cmd := &cobra.Command{
		Use: "set SERVICE[:ID] [NAME[=VALUE]]...", Short: "Set variables and roll them out",
		Long: `Sets variables. A change of a service is rolled out as a deploy is, and goes back
if it fails. A change of an instance restarts that instance alone.

A NAME without a value is a secret. The command asks for its value, or reads it
from standard input, so the value stays out of the shell's history. Only the
programs see a secret. A secret variable stays secret when it is set again.

A later deploy or reload keeps the variables, unless tenement.toml changes them.
For an instance, the file wins for all variables that it names.`,
		Example: "  ten env set notes LOG=debug\n  ten env set notes:alice API_KEY\n  ten env set notes TLS_KEY < key.pem\n  ten env set notes --env-file .env",
		Args:    between(1, -1), ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: onServiceOrInstance(func(cmd *cobra.Command, ref api.Ref, words []string) (err error) {
			if change.Env, change.SecretEnv, err = a.readVariables(cmd.Context(), words, file); err != nil {
				return refused(cmd, err)
			}
			if secret {
				change.SecretEnv = variableNames(change.Env, nil)
			}
			return a.changeEnv(cmd.Context(), ref, change, p)
		}),
	}
	cmd.Flags().StringVar(&file, "env-file", "", envFileUsage)
	cmd.Flags().BoolVar(&secret, "secret", false, "make each NAME=VALUE a secret too")
	cmd.Flags().BoolVar(&change.Lazy, "lazy", false, lazyUsage)
	p.addFlags(cmd)
	return cmd
}

func (a *app) envUnsetCommand() *cobra.Command {
	var p patience
	var lazy bool
	cmd := &cobra.Command{
		Use: "unset SERVICE[:ID] NAME...", Short: "Remove variables and roll that out",
		Long:    "Removes variables. An instance gets the value of its service again.",
		Example: "  ten env unset notes LOG",
		Args:    between(2, -1), ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: onServiceOrInstance(func(cmd *cobra.Command, ref api.Ref, names []string) error {
			if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "=") }) {
				return refused(cmd, errors.New("want names without values"))
			}
			all, err := a.variables(cmd.Context(), ref)
			if err != nil {
				return err
			}
			for _, name := range names {
				if !slices.ContainsFunc(all, func(v envVariable) bool { return v.Name == name && v.From != fromService }) {
					a.tell("note", name+" is not set in "+strings.TrimSuffix(ref.String(), ":"))
				}
			}
			return a.changeEnv(cmd.Context(), ref, api.ServiceChange{Unset: names, Lazy: lazy}, p)
		}),
	}
	cmd.Flags().BoolVar(&lazy, "lazy", false, lazyUsage)
	p.addFlags(cmd)
	return cmd
}

func (a *app) changeEnv(ctx context.Context, ref api.Ref, change api.ServiceChange, p patience) error {
	if ref.ID != "" {
		return a.changeSettings(ctx, ref, api.SettingsChange{Env: change.Env, SecretEnv: change.SecretEnv, Unset: change.Unset}, p)
	}
	s, err := fetch(ctx, a, "changing "+ref.Service, answerTime, func(c *client.Client, ctx context.Context) (*api.Service, error) {
		return c.ChangeService(ctx, ref.Service, change)
	})
	if err != nil {
		return err
	}
	result, err := a.awaitRollout(ctx, s, p)
	if err == nil && !p.noWait {
		err = a.renewVersions(ctx, ref.Service, change.Lazy, p)
	}
	if result.Outcome != string(api.HistoryWentBack) {
		a.warnOfVersions(ctx, ref)
	}
	return a.printRollout(result, err)
}

// changeSettings changes an instance's own settings and waits until it is healthy with them.
func (a *app) changeSettings(ctx context.Context, ref api.Ref, change api.SettingsChange, p patience) error {
	in, err := fetch(ctx, a, "changing "+ref.String(), answerTime, func(c *client.Client, ctx context.Context) (*api.Instance, error) {
		return c.ChangeSettings(ctx, ref, change)
	})
	if err != nil {
		return err
	}
	if p.noWait {
		return a.printResult(in, "%s has the settings", ref)
	}
	in, err = fetchWith(ctx, a, "restarting "+ref.String(), cmp.Or(p.timeout.Std(), waitTime), (*client.Client).WaitSettings, ref)
	stay := fmt.Sprintf("%s keeps the new settings until you change them; 'ten logs %[1]s' shows what it printed", ref)
	if isCanceled(err) {
		a.tell("note", stay)
	}
	if err != nil {
		return &hintError{err: err, hint: stay}
	}
	return a.printResult(in, "%s has the settings and is %s", ref, in.State())
}

// envVariable is a row of 'ten env ls'.
type envVariable struct {
	Name   string `json:"name"`
	Value  string `json:"value"` // empty for a secret
	Secret bool   `json:"secret"`
	From   string `json:"from,omitempty"` // only in the list of an instance
}

const (
	fromService  = "service"
	fromInstance = "instance"
)

// settingsOf returns a service and, if the Ref names an instance, the settings of that.
func (a *app) settingsOf(ctx context.Context, ref api.Ref) (s *api.Service, own *api.Settings, _ error) {
	own = &api.Settings{}
	err := a.call(ctx, "reading the settings", answerTime, func(ctx context.Context, c *client.Client) (err error) {
		if s, err = c.Service(ctx, ref.Service); err != nil || ref.ID == "" {
			return err
		}
		in, err := c.Instance(ctx, ref)
		if err == nil && in.Settings != nil {
			own = in.Settings
		}
		return err
	})
	return s, own, err
}

func (a *app) variables(ctx context.Context, ref api.Ref) (all []envVariable, _ error) {
	s, own, err := a.settingsOf(ctx, ref)
	if err != nil {
		return nil, err
	}
	s = own.Over(s).Redacted()
	owned := variableNames(own.Env, own.SecretEnv)
	for _, name := range variableNames(s.Env, s.SecretEnv) {
		v := envVariable{Name: name, Value: s.Env[name], Secret: slices.Contains(s.SecretEnv, name)}
		if slices.Contains(owned, name) {
			v.From = fromInstance
		} else if ref.ID != "" {
			v.From = fromService
		}
		all = append(all, v)
	}
	return all, nil
}

// variableNames returns the sorted names of plain and secret variables.
func variableNames(env map[string]string, secret []string) []string {
	names := slices.AppendSeq(slices.Clone(secret), maps.Keys(env))
	slices.Sort(names)
	return slices.Compact(names)
}

func variableTable(all []envVariable) *table {
	t := &table{columns: []column{{title: "NAME"}, {title: "FROM", optional: true}, {title: "VALUE", min: 10}}}
	for _, v := range all {
		if v.Secret {
			v.Value = "(secret)"
		}
		t.rows = append(t.rows, []string{v.Name, v.From, v.Value})
	}
	return t
}
