package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/hostname"
)

func (a *app) routesCommand() *cobra.Command {
	return group(&cobra.Command{
		Use: "routes", Short: "Send hosts and paths to instances, fleets and services",
		Long: `A route sends the requests for its hosts and paths to its backends, by weight.
Routes take precedence over the default hosts of services and instances. The
mode 'pause' holds requests until the mode changes. The mode 'maintenance'
answers with 503 and a message. A route can ask for a password, and can allow
some addresses only.

'ten route' is another command: it moves one service's traffic between
instances.`,
	}, a.routesListCommand(), a.routesShowCommand(), a.routesSetCommand(), a.routesSwapCommand(), a.routesRemoveCommand())
}

func (a *app) routesListCommand() *cobra.Command {
	return lists(a, &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the routes", Example: "  ten routes ls",
	}, "routes", (*client.Client).Routes, "no routes; 'ten routes set' makes one", routesTable)
}

func routesTable(routes []*api.RouteStatus) *table {
	t := &table{columns: []column{
		{title: "ROUTE", min: 8},
		{title: "HOSTS", min: 12},
		{title: "PATHS", min: 6, optional: true, drop: 2},
		{title: "MODE", color: modeColor},
		{title: "GUARD", optional: true},
		{title: "BACKENDS", min: 10, drop: 1},
	}}
	for _, r := range routes {
		var backends []string
		for i := range r.Effective {
			backends = append(backends, r.Effective[i].String()+" "+percent(r.Effective[i].Share))
		}
		hosts := cmp.Or(strings.Join(r.Hosts, ", "), "(the domain)")
		t.rows = append(t.rows, []string{r.Name, hosts, strings.Join(r.Paths, ", "), string(r.Mode), guardWord(r.Guard), strings.Join(backends, ", ")})
	}
	return t
}

func modeColor(mode string) string {
	switch api.RouteMode(mode) {
	case api.RoutePause:
		return styleYellow
	case api.RouteMaintenance:
		return styleRed
	default:
		return styleGreen
	}
}

func percent(share float64) string { return strconv.FormatFloat(share, 'f', -1, 64) + "%" }

func (a *app) routesShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a route, and what each backend gets now and why", Args: between(1, 1),
		Example:           "  ten routes show shop",
		ValidArgsFunction: complete(1, a.routeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := fetchWith(cmd.Context(), a, "asking for the route", answerTime, (*client.Client).StoredRoute, args[0])
			switch {
			case err != nil:
				return lookUp(err, seeRoutes)
			case a.json:
				return a.printJSON(r)
			}
			return a.showRoute(r)
		},
	}
}

func (a *app) showRoute(r *api.RouteStatus) error {
	lines := [][2]string{
		{"route", r.Name},
		{"hosts", cmp.Or(strings.Join(r.Hosts, ", "), "the domain of the servers")},
		{"paths", strings.Join(r.EffectivePaths(), ", ")},
		{"mode", string(r.Mode)},
		{"message", r.Message},
		{"guard", guardText(r.Guard)},
	}
	defer a.warnUnguarded(r)
	if err := a.printPairs(8, lines); err != nil || len(r.Effective) == 0 {
		return err
	}
	t := &table{columns: []column{
		{title: "BACKEND", min: 12}, {title: "WEIGHT", right: true}, {title: "GETS", right: true}, {title: "WHY", min: 20, optional: true},
	}}
	for i := range r.Effective {
		e := &r.Effective[i]
		why := e.Reason
		if why == "" && !e.EndsAt.IsZero() {
			why = "removed: ends at " + e.EndsAt.In(a.zone).Format(time.TimeOnly) + " unless the route leads elsewhere before"
		}
		t.rows = append(t.rows, []string{e.String(), strconv.Itoa(e.EffectiveWeight()), percent(e.Share), why})
	}
	if err := a.printf("\n"); err != nil {
		return err
	}
	return a.printTable(t)
}

// routeFlags are what `ten routes set` can change.
type routeFlags struct {
	hosts, paths, backends, fleets []string
	mode, message                  string
}

func (a *app) routesSetCommand() *cobra.Command {
	var o routeFlags
	var guard guardFlags
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Make or change a route",
		Long: `Makes a route, or changes the settings that the flags name. New backends replace
all earlier ones.

A backend is an instance (SERVICE:ID), a whole service with its own weights
(SERVICE), or a fleet (--fleet SERVICE:NAME). Append =WEIGHT to set its share,
from 0 to the default of 100. A backend need not exist yet. A route without
hosts applies to the servers' own domain. The command returns once the answering
server uses the route.

--allow and --user give the route a guard. With both, a visitor needs an allowed
address and a password. The password comes from a prompt, standard input or
--password-file. The guard also holds on the default hosts of the backends. The
command warns of other ways to the backends.`,
		Example: "  ten routes set shop --host shop.example.com \\\n    --backend web:v1=90 --backend web:v2=10\n" +
			"  ten routes set shop --mode maintenance --message 'Back at 10.'\n" +
			"  ten routes set docs --path /docs --fleet docs:all\n" +
			"  ten routes set staging --user alice --allow 203.0.113.0/24",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.routeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			if err := guard.check(given); err != nil {
				return refused(cmd, err)
			}
			if err := a.readPasswords(cmd.Context(), &guard); err != nil {
				return refused(cmd, err)
			}
			return a.changeRoute(cmd, args[0], func(r *api.Route) error { return cmp.Or(o.apply(given, r), guard.apply(given, r)) })
		},
	}
	o.add(a, cmd)
	guard.add(cmd)
	return cmd
}

func (o *routeFlags) add(a *app, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&o.hosts, "host", nil, "whole DNS `name`; '' for none")
	f.StringSliceVar(&o.paths, "path", nil, "`prefix` of whole segments; '' for all")
	f.StringSliceVar(&o.backends, "backend", nil, "`SERVICE[:ID][=WEIGHT]`: an instance, or all of a service")
	f.StringSliceVar(&o.fleets, "fleet", nil, "`SERVICE:NAME[=WEIGHT]`: a fleet")
	f.StringVar(&o.mode, "mode", "", "`live`, pause or maintenance")
	f.StringVar(&o.message, "message", "", "`text` for clients while the mode is maintenance; '' for the usual one")
	must(cmd.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions([]string{"live", "pause", "maintenance"}, noFiles)))
	must(cmd.RegisterFlagCompletionFunc("backend", completeFlag(a.serviceNames, a.instanceNames)))
	must(cmd.RegisterFlagCompletionFunc("fleet", completeFlag(a.fleetNames)))
}

// apply changes what the given flags name.
func (o *routeFlags) apply(given func(flag string) bool, r *api.Route) error {
	if given("host") {
		r.Hosts = withoutEmpty(o.hosts)
		for i, host := range r.Hosts {
			r.Hosts[i] = hostname.Normal(host)
		}
	}
	if given("path") {
		r.Paths = withoutEmpty(o.paths)
	}
	if given("mode") {
		r.Mode = api.RouteMode(o.mode)
	}
	if given("message") {
		r.Message = o.message
	}
	if !given("backend") && !given("fleet") {
		return nil
	}
	r.Backends = nil
	for _, text := range withoutEmpty(o.backends) {
		b, err := parseBackend(text, "--backend", "SERVICE:ID=WEIGHT or SERVICE=WEIGHT, such as web:v1=90")
		if err != nil {
			return err
		}
		r.Backends = append(r.Backends, b)
	}
	for _, text := range withoutEmpty(o.fleets) {
		const want = "SERVICE:NAME=WEIGHT, such as web:blue=90"
		b, err := parseBackend(text, "--fleet", want)
		if err != nil {
			return err
		}
		if b.Instance == "" {
			return &api.FieldError{Field: "--fleet", Got: text, Want: want}
		}
		b.Fleet, b.Instance = b.Instance, ""
		r.Backends = append(r.Backends, b)
	}
	return nil
}

// parseBackend reads SERVICE[:ID][=WEIGHT].
func parseBackend(text, flag, want string) (api.Backend, error) {
	name, weight, weighted := strings.Cut(text, "=")
	service, id, named := strings.Cut(name, ":")
	b := api.Backend{Service: service, Instance: id}
	b.SetDefaults()
	bad := &api.FieldError{Field: flag, Got: text, Want: want}
	if !api.ValidName(service) || named && !api.ValidName(id) {
		return b, bad
	}
	if weighted {
		n, err := strconv.Atoi(weight)
		if err != nil || n < 0 || n > api.MaxWeight {
			bad.Want = "a weight from 0 to 100 behind the ="
			return b, bad
		}
		b.Weight = &n
	}
	return b, nil
}

func (a *app) routesSwapCommand() *cobra.Command {
	return &cobra.Command{
		Use: "swap NAME OTHER", Short: "Give two routes each other's hosts and paths", Args: between(2, 2),
		Long: `Swaps the hosts and paths of two routes in one step, so that every request finds
one of them. Each route keeps its backends and its mode. A guard stays with its
hosts and paths.`,
		Example:           "  ten routes swap shop shop-next",
		ValidArgsFunction: complete(2, a.routeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == args[1] {
				return refused(cmd, &api.FieldError{Field: "OTHER", Got: args[1], Want: "another route than NAME"})
			}
			var out []*api.Route
			var guarded []*api.RouteStatus
			err := a.call(cmd.Context(), "changing "+args[0], answerTime, func(ctx context.Context, c *client.Client) error {
				err := unlessStale(func() (err error) {
					out, err = swapRoutes(ctx, c, args[0], args[1])
					return err
				})
				guarded = guardedNow(ctx, c, out)
				return err
			})
			defer a.warnUnguarded(guarded...)
			switch {
			case err != nil:
				return lookUp(err, seeRoutes)
			case a.json:
				return printList(a, out)
			}
			for _, r := range out {
				if err := a.printf("%s is for %s now\n", cleanText(r.Name), cleanText(strings.Join(slices.Concat(r.Hosts, r.Paths), ", "))); err != nil {
					return err
				}
				if err := a.printGuard(&api.RouteStatus{Route: *r}, false); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func swapRoutes(ctx context.Context, c *client.Client, name, other string) ([]*api.Route, error) {
	one, err := c.StoredRoute(ctx, name)
	if err != nil {
		return nil, err
	}
	two, err := c.StoredRoute(ctx, other)
	if err != nil {
		return nil, err
	}
	return c.ChangeRoutes(ctx, api.RoutesRequest{Put: []api.RoutePut{takesOver(&one.Route, &two.Route), takesOver(&two.Route, &one.Route)}})
}

// unlessStale makes a change again when somebody else was faster, a few times at most.
func unlessStale(change func() error) error {
	const attempts = 5
	for attempt := 1; ; attempt++ {
		if err := change(); api.CodeOf(err) != api.CodeStaleRevision || attempt == attempts {
			return err
		}
	}
}

// changeRoute changes or makes a route. When somebody else changes it at the same time, it tries
// again.
func (a *app) changeRoute(cmd *cobra.Command, name string, change func(*api.Route) error) error {
	if !api.ValidName(name) {
		return refused(cmd, &api.FieldError{Field: "NAME", Got: name, Want: "1 to 63 of a-z 0-9 _ -, the first a letter or digit"})
	}
	var out *api.RouteStatus
	hadGuard := false
	err := a.call(cmd.Context(), "changing "+name, answerTime, func(ctx context.Context, c *client.Client) error {
		return unlessStale(func() error {
			r, err := c.StoredRoute(ctx, name)
			if api.CodeOf(err) == api.CodeNotFound {
				r, err = &api.RouteStatus{Route: api.Route{Name: name}}, nil
			}
			if err != nil {
				return err
			}
			revision := r.Revision
			hadGuard = r.Guard != nil
			if err := change(&r.Route); err != nil {
				return refused(cmd, err)
			}
			if _, err = c.PutRoute(ctx, &r.Route, &revision); err == nil {
				out, err = c.StoredRoute(ctx, name)
			}
			return err
		})
	})
	if err != nil {
		return routeHint(err)
	}
	for i := range out.Effective {
		if e := &out.Effective[i]; !a.json && strings.HasPrefix(e.Reason, "unknown") {
			a.note("%s gets nothing yet: %s", cleanText(e.String()), cleanText(e.Reason))
		}
	}
	if err := a.printResult(out, "%s is %s", out.Name, modeText(out)); err != nil {
		return err
	}
	return a.printGuard(out, hadGuard)
}

// routeHint adds to an error about a missing field which flag sets that.
func routeHint(err error) error {
	e, ok := errors.AsType[*api.Error](err)
	if ok && len(e.Fields) > 0 && e.Fields[0].Field == "guard" {
		return &hintError{err: err, hint: "the server is too old for guards: upgrade every server first"}
	}
	if !ok || len(e.Fields) == 0 || e.Fields[0].Got != "" {
		return err
	}
	flags := map[string]string{"hosts": "--host or --path", "paths": "--path", "backends": "--backend or --fleet", "mode": "--mode", "message": "--message"}
	if flag := flags[e.Fields[0].Field]; flag != "" {
		return &hintError{err: err, hint: flag + " sets it"}
	}
	return err
}

func modeText(r *api.RouteStatus) string {
	if r.Mode != api.RouteLive {
		return "in mode " + string(r.Mode)
	}
	var gets []string
	for i := range r.Effective {
		if e := &r.Effective[i]; e.Share > 0 {
			gets = append(gets, fmt.Sprintf("%s gets %s", e.String(), percent(e.Share)))
		}
	}
	if len(gets) == 0 {
		return "live, but no backend takes requests; 'ten routes show " + r.Name + "' says why"
	}
	return "live: " + strings.Join(gets, ", ")
}

func (a *app) routesRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Remove a route", Args: between(1, 1), Example: "  ten routes rm shop",
		Long:              `Removes a route. Its backends keep running.`,
		ValidArgsFunction: complete(1, a.routeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.call(cmd.Context(), "removing "+args[0], answerTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteRoute(ctx, args[0], nil)
			})
			if err != nil {
				return lookUp(err, seeRoutes)
			}
			return a.printResult(nil, "%s is removed", args[0])
		},
	}
}
