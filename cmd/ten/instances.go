package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) spawnCommand() *cobra.Command {
	var fresh bool
	cmd := &cobra.Command{
		Use: "spawn SERVICE:ID...", Short: "Start instances, creating those that do not exist",
		Long: `Starts instances and returns once they accept connections, healthy or not. It
creates a missing instance, wakes a sleeping one, and starts a held or failed
one.

A new instance gets the data of an earlier one of the same name, and runs on the
server that has them. With --fresh it starts empty, and the earlier data stay on
disk. 'ten storage adopt' gives them back; 'ten storage gc --all' removes them.`,
		Example:           "  ten spawn notes:alice\n  ten spawn notes:alice notes:bob\n  ten spawn notes:alice --fresh",
		Args:              between(1, -1),
		ValidArgsFunction: a.completeSpawn,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.each(cmd, args, "waiting until %s accepts connections", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				if fresh {
					return c.SpawnFresh(ctx, ref)
				}
				return c.Spawn(ctx, ref)
			}, started)
		},
	}
	cmd.Flags().BoolVar(&fresh, "fresh", false, "start without the data of an earlier instance of the same name")
	return cmd
}

func (a *app) stopCommand() *cobra.Command {
	var hold, purge, now bool
	var routes []string
	cmd := &cobra.Command{
		Use: "stop SERVICE:ID...", Short: "Put instances to sleep, or hold them down",
		Long: `Puts instances to sleep and takes them out of weighted traffic. A request for an
instance's own host still wakes it. With --hold its requests get 503 until 'ten
start' starts it. --purge removes the instances.

` + untilUnrouted,
		Example: "  ten stop notes:alice          # sleeps; the next request wakes it\n" +
			"  ten stop notes:alice --hold   # stays down\n" +
			"  ten stop notes:alice --purge  # is removed, its data stays on disk",
		Args:              between(1, -1),
		ValidArgsFunction: complete(anyNumber, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if hold && purge {
				return refused(cmd, errors.New("--hold and --purge exclude each other"))
			}
			if now && !purge {
				return refused(cmd, errors.New("--now goes with --purge"))
			}
			var stopped []api.Ref
			defer func() { a.warnOverdue(cmd.Context(), stopped) }()
			return a.each(cmd, args, "stopping %s", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				if !purge {
					in, err := c.Stop(ctx, ref, hold)
					if err == nil {
						stopped = append(stopped, ref)
					}
					return in, err
				}
				var err error
				routes, err = removeServing(ctx, c, ref, now, func(ctx context.Context) error { return c.Purge(ctx, ref) })
				return nil, err
			}, func(ref api.Ref, in *api.Instance) string {
				switch {
				case purge:
					return removed(ref, routes)
				case in.State().Live():
					return fmt.Sprintf("%s is to stop; its state is %s", ref, in.State())
				case hold:
					return fmt.Sprintf("%s is held down; 'ten spawn %s' starts it", ref, ref)
				default:
					return fmt.Sprintf("%s sleeps; a request for its own host wakes it", ref)
				}
			})
		},
	}
	cmd.Flags().BoolVar(&hold, "hold", false, "keep it down: requests get 503 until it is spawned")
	cmd.Flags().BoolVar(&purge, "purge", false, "remove the instance altogether")
	cmd.Flags().BoolVar(&now, "now", false, "with --purge: "+endNow)
	return cmd
}

const (
	untilUnrouted = "A removed instance keeps serving while a route of 'ten routes' leads to it, for 15 minutes at most."
	endNow        = "end the programs at once, even if a route leads to them"
)

// removeServing removes an instance or a fleet, and returns the routes that lead to it: it serves
// them for a while, unless it is to end now.
func removeServing(ctx context.Context, c *client.Client, ref api.Ref, now bool, remove func(context.Context) error) (names []string, err error) {
	if now {
		return nil, remove(client.Now(ctx))
	}
	if err := remove(ctx); err != nil {
		return nil, err
	}
	all, _ := c.Routes(ctx) // without an answer there is less to tell
	for _, r := range all {
		for i := range r.Effective {
			if b := &r.Effective[i]; !b.EndsAt.IsZero() && b.Service == ref.Service && (b.Instance == ref.ID || b.Fleet == ref.ID) {
				names = append(names, r.Name)
				break
			}
		}
	}
	return names, nil
}

func removed(ref api.Ref, routes []string) string {
	switch len(routes) {
	case 0:
		return fmt.Sprintf("%s is removed", ref)
	case 1:
		return fmt.Sprintf("%s is removed; it serves route %s until that leads elsewhere, for 15 minutes at most: --now ends it", ref, routes[0])
	default:
		return fmt.Sprintf("%s is removed; it serves routes %s until they lead elsewhere, for 15 minutes at most: --now ends it", ref, strings.Join(routes, ", "))
	}
}

func (a *app) weightCommand() *cobra.Command {
	return &cobra.Command{
		Use: "weight SERVICE:ID 0..100", Short: "Set an instance's share of its service's traffic",
		Long:              "Sets the share of the requests to {service}.{domain} that an instance gets, relative\nto the weights of the service's other instances; 0 is none.",
		Example:           "  ten weight notes:v2 10",
		Args:              between(2, 2),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			weight, err := parseWeight(args[1])
			if err != nil {
				return refused(cmd, err)
			}
			return a.each(cmd, args[:1], "setting the weight of %s", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				return c.SetWeight(ctx, ref, weight)
			}, func(ref api.Ref, in *api.Instance) string {
				return fmt.Sprintf("%s has weight %d", ref, in.EffectiveWeight())
			})
		},
	}
}

func (a *app) routeCommand() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use: "route SERVICE --from ID --to ID", Short: "Move a service's traffic from one instance to another",
		Long: "Gives one instance of the service all of the traffic to {service}.{domain} (weight 100) and\n" +
			"another none (weight 0), in one step.",
		Example:           "  ten route notes --from v1 --to v2",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if from == "" || to == "" {
				return refused(cmd, errors.New("--from and --to are needed: the ids of two instances"))
			}
			req := api.RouteRequest{Process: args[0], From: from, To: to}
			out, err := fetchWith(cmd.Context(), a, "moving traffic", answerTime, (*client.Client).Route, req)
			if err != nil {
				return err
			}
			return a.printResult(out, "%s: %s gets the traffic now (weight %d), %s none (weight %d)",
				args[0], to, out.To.EffectiveWeight(), from, out.From.EffectiveWeight())
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "`id` of the instance that gets no more traffic")
	cmd.Flags().StringVar(&to, "to", "", "`id` of the instance that gets it all")
	for _, name := range []string{"from", "to"} {
		must(cmd.RegisterFlagCompletionFunc(name, a.completeVersion))
	}
	return cmd
}

// each does one thing to every named instance, and prints each result as it comes. After a failure it
// goes on with the others. The first failure decides the exit code.
func (a *app) each(cmd *cobra.Command, args []string, what string,
	do func(context.Context, *client.Client, api.Ref) (*api.Instance, error), tell func(api.Ref, *api.Instance) string,
) error {
	refs := make([]api.Ref, len(args))
	for i, arg := range args {
		var err error
		if refs[i], err = api.ParseRef(arg); err != nil {
			return refused(cmd, err)
		}
	}
	ctx := cmd.Context()
	var first error
	for _, ref := range refs {
		var in *api.Instance
		err := a.call(ctx, fmt.Sprintf(what, ref), waitTime, func(ctx context.Context, c *client.Client) (err error) {
			in, err = do(ctx, c, ref)
			return err
		})
		switch {
		case err == nil && a.json:
			if in != nil {
				err = a.printJSON(in)
			}
		case err == nil:
			err = a.printf("%s\n", cleanText(tell(ref, in)))
		case signalOf(ctx) != nil:
			a.note("interrupted; the server may go on with %s", ref)
			return err
		default:
			err = about(ref, err)
		}
		if err == nil {
			continue
		}
		if len(refs) > 1 {
			a.printError(err)
			err = &toldError{err}
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// about adds to an error what to do about an instance that did not start.
func about(ref api.Ref, err error) error {
	switch logs := fmt.Sprintf("'ten logs %s' shows what it printed", ref); api.CodeOf(err) {
	case api.CodeFailed:
		return &hintError{err: err, hint: logs}
	case api.CodeTimeout:
		return &hintError{err: err, hint: "a program has to listen on 127.0.0.1:$PORT or on the unix socket $SOCKET_PATH, and answer 200 at its health path,\n  within startup_timeout; " + logs}
	default:
		return err
	}
}

// at returns where an instance accepts connections, as " on 127.0.0.1:30000".
func at(in *api.Instance) string {
	if in.Observed == nil || in.Observed.Endpoint == nil {
		return ""
	}
	return " on " + in.Observed.Endpoint.Address
}

func parseWeight(text string) (int, error) {
	n, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	if err != nil || n < 0 || n > api.MaxWeight {
		return 0, &api.FieldError{Field: "weight", Got: text, Want: "0 to 100"}
	}
	return n, nil
}

// durationFlag is an api.Duration as a flag.
type durationFlag api.Duration

func (d *durationFlag) String() string {
	if *d == 0 {
		return ""
	}
	return api.Duration(*d).String()
}

func (d *durationFlag) Type() string { return "duration" }

func (d *durationFlag) Set(text string) error {
	v, err := parseDuration(text)
	if err != nil {
		return err
	}
	if v <= 0 {
		return &api.FieldError{Field: "duration", Got: text, Want: "more than 0"}
	}
	*d = durationFlag(v)
	return nil
}

// must panics on an error. It is for calls that fail only by a mistake in this package, which every
// run would show.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
