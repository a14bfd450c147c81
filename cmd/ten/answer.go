package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// What most commands do: ask the server, and print its answer as a table, in words or as JSON.

// fetch is [app.call] for a question that has an answer.
func fetch[T any](ctx context.Context, a *app, what string, limit time.Duration, get func(*client.Client, context.Context) (T, error)) (out T, err error) {
	err = a.call(ctx, what, limit, func(ctx context.Context, c *client.Client) (err error) {
		out, err = get(c, ctx)
		return err
	})
	return out, err
}

// fetchWith is fetch for a question about something.
func fetchWith[T, A any](ctx context.Context, a *app, what string, limit time.Duration, get func(*client.Client, context.Context, A) (T, error), about A) (T, error) {
	return fetch(ctx, a, what, limit, func(c *client.Client, ctx context.Context) (T, error) { return get(c, ctx, about) })
}

// printResult prints what came of a command: in a line of words, or with --json as v, if that is not
// nil.
func (a *app) printResult(v any, format string, args ...any) error {
	switch {
	case !a.json:
		return a.printf("%s\n", cleanText(fmt.Sprintf(format, args...)))
	case v == nil:
		return nil
	default:
		return a.printJSON(v)
	}
}

// printRows prints a list as a table, or with --json as it is. An empty list has no table if there is
// something to say instead.
func printRows[T any](a *app, list []T, none string, tableOf func([]T) *table) error {
	switch {
	case a.json:
		return printList(a, list)
	case len(list) == 0 && none != "":
		a.note("%s", none)
		return nil
	default:
		return a.printTable(tableOf(list))
	}
}

func (a *app) printTable(t *table) error { return t.write(a.stdout, a.tableWidth(), a.colors()) }

// printPairs prints names and values below each other, without those that have no value.
func (a *app) printPairs(width int, pairs [][2]string) error {
	for _, p := range pairs {
		if p[1] == "" {
			continue
		}
		if err := a.printf("%-*s %s\n", width, p[0], cleanText(p[1])); err != nil {
			return err
		}
	}
	return nil
}

// lists makes cmd print all there is of something.
func lists[T any](a *app, cmd *cobra.Command, what string, get func(*client.Client, context.Context) ([]T, error), none string, tableOf func([]T) *table) *cobra.Command {
	cmd.Args = between(0, 0)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list, err := fetch(cmd.Context(), a, "listing "+what, answerTime, get)
		if err != nil {
			return err
		}
		return printRows(a, list, none, tableOf)
	}
	return cmd
}

// onInstance runs a command whose first argument names an instance; run is given the others.
func onInstance(run func(cmd *cobra.Command, ref api.Ref, rest []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ref, err := api.ParseRef(args[0])
		if err != nil {
			return refused(cmd, err)
		}
		return run(cmd, ref, args[1:])
	}
}
