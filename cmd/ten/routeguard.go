package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// No error of this file repeats a password.

// guardFlags are what `ten routes set` can change of a guard.
type guardFlags struct {
	allow, users, removed      []string
	passwordFile, defaultHosts string
	none                       bool

	passwords []string // of users, once they are read
}

const (
	hostsGuarded = "guarded"
	hostsOpen    = "open"
)

func (o *guardFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&o.allow, "allow", nil, "`address` or network that may come in; '' for all")
	f.StringArrayVar(&o.users, "user", nil, "`name` of a user to add, or to give a new password")
	f.StringVar(&o.passwordFile, "password-file", "", "`file` with one password a line, for each --user; - is standard input")
	f.StringArrayVar(&o.removed, "remove-user", nil, "`name` of a user to remove")
	f.StringVar(&o.defaultHosts, "default-hosts", "", "`guarded` or open: the backends' default hosts (default: guarded)")
	f.BoolVar(&o.none, "no-guard", false, "remove all users and addresses: everybody may come in")
	must(cmd.RegisterFlagCompletionFunc("default-hosts", cobra.FixedCompletions([]string{hostsGuarded, hostsOpen}, noFiles)))
}

// check refuses wrong flags before anybody types a password.
func (o *guardFlags) check(given func(flag string) bool) error {
	switch {
	case o.none && slices.ContainsFunc([]string{"allow", "user", "remove-user", "default-hosts"}, given):
		return errors.New("--no-guard removes the whole guard: leave out --allow, --user, --remove-user and --default-hosts")
	case given("password-file") && len(o.users) == 0:
		return errors.New("--password-file needs --user: name whose password it holds")
	case given("default-hosts") && o.defaultHosts != hostsGuarded && o.defaultHosts != hostsOpen:
		return &api.FieldError{Field: "--default-hosts", Got: o.defaultHosts, Want: "guarded or open"}
	}
	g := api.Guard{Allow: withoutEmpty(o.allow)}
	for _, name := range o.users {
		if strings.Contains(name, ":") {
			return errors.New("--user takes a name only: give the password at the prompt, on standard input or in --password-file")
		}
		g.Users = append(g.Users, api.GuardUser{Name: name})
	}
	if wrong := api.FieldsOf(g.Validate()); len(wrong) > 0 {
		flag := "--user"
		if wrong[0].Field == "guard.allow" {
			flag = "--allow"
		}
		return &api.FieldError{Field: flag, Got: wrong[0].Got, Want: wrong[0].Want}
	}
	return nil
}

// readPasswords gets a password for each --user: from the file, the terminal or standard input.
func (a *app) readPasswords(ctx context.Context, o *guardFlags) (err error) {
	switch {
	case len(o.users) == 0:
		return nil
	case a.screen.in && cmp.Or(o.passwordFile, "-") == "-":
		for _, name := range o.users {
			password, err := a.readHidden(ctx, "Password of "+cleanText(name))
			if err != nil {
				return fmt.Errorf("read the password of %s: %w", name, err)
			}
			o.passwords = append(o.passwords, password)
		}
	default:
		if o.passwords, err = a.readLines(ctx, o.passwordFile); err != nil {
			return fmt.Errorf("read the passwords: %w", err)
		}
	}
	if len(o.passwords) != len(o.users) {
		return fmt.Errorf("read the passwords: want one line for each --user; got %d for %d", len(o.passwords), len(o.users))
	}
	for i, password := range o.passwords {
		if !api.ValidPassword(password) {
			return fmt.Errorf("read the password of %s: want %s", o.users[i], api.WantPassword)
		}
	}
	return nil
}

// readLines returns the lines of a file. "" and "-" are standard input.
func (a *app) readLines(ctx context.Context, name string) (lines []string, err error) {
	in := a.stdin
	if name != "" && name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // only read
		in = f
	}
	b, err := interruptible(ctx, func() ([]byte, error) { return readBounded(in) })
	for line := range strings.Lines(typed.Decode(b)) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	return lines, err
}

// apply changes what the given flags name. A route that neither has nor gets a guard is sent without the
// field, which older servers refuse.
func (o *guardFlags) apply(given func(flag string) bool, r *api.Route) error {
	g := cmp.Or(r.Guard.Clone(), &api.Guard{})
	if o.none {
		g = &api.Guard{}
	}
	if given("allow") {
		g.Allow = withoutEmpty(o.allow)
	}
	for _, name := range o.removed {
		if !slices.Contains(r.Guard.UserNames(), name) {
			return &api.FieldError{Field: "--remove-user", Got: name, Want: "a user of the route; 'ten routes show " + r.Name + "' lists them"}
		}
	}
	g.Users = slices.DeleteFunc(g.Users, func(u api.GuardUser) bool {
		return slices.Contains(o.removed, u.Name) || slices.Contains(o.users, u.Name)
	})
	if len(o.removed) > 0 && len(g.Users)+len(o.users)+len(g.Allow) == 0 {
		return errors.New("without its last user the route is open to everybody: add another --user, or use --no-guard")
	}
	for i, name := range o.users {
		g.Users = append(g.Users, api.GuardUser{Name: name, Password: o.passwords[i]})
	}
	if given("default-hosts") {
		if g.Empty() {
			return errors.New("--default-hosts needs a guard: add --user or --allow")
		}
		g.OpenDefaultHosts = o.defaultHosts == hostsOpen
	}
	if r.Guard != nil || !g.Empty() {
		r.Guard = g
	}
	return nil
}

// guardWord names what a guard asks for, for a table; "" without a guard.
func guardWord(g *api.Guard) string {
	var asks []string
	if g != nil && len(g.Allow) > 0 {
		asks = append(asks, "address")
	}
	if g != nil && len(g.Users) > 0 {
		asks = append(asks, "password")
	}
	return strings.Join(asks, "+")
}

// guardText says in words who may use a route; "" without a guard.
func guardText(g *api.Guard) string {
	if g.Empty() {
		return ""
	}
	var needs []string
	if len(g.Allow) > 0 {
		needs = append(needs, "an address in "+strings.Join(g.Allow, " or "))
	}
	if len(g.Users) > 0 {
		needs = append(needs, "the password of "+strings.Join(g.UserNames(), " or "))
	}
	text := "visitors need " + strings.Join(needs, ", and ")
	if !g.OpenDefaultHosts {
		text += "; on the backends' default hosts too"
	}
	return text
}

// printGuard tells who may use a changed route, and warns of the ways round its guard.
func (a *app) printGuard(r *api.RouteStatus, hadGuard bool) error {
	text := guardText(r.Guard)
	if text == "" && hadGuard {
		text = "the guard is removed: everybody may come in"
	}
	if text != "" && !a.json {
		if err := a.printf("%s\n", cleanText(text)); err != nil {
			return err
		}
	}
	a.warnUnguarded(r)
	return nil
}

func (a *app) warnUnguarded(routes ...*api.RouteStatus) {
	for _, r := range routes {
		for _, way := range r.Unguarded {
			a.tell("warning", way)
		}
	}
}

// guardedNow reads the routes that have a guard again, for their ways round it. The change is made by
// then, so an error only leaves out a warning.
func guardedNow(ctx context.Context, c *client.Client, routes []*api.Route) (all []*api.RouteStatus) {
	for _, r := range routes {
		if r.Guard == nil {
			continue
		}
		if status, err := c.StoredRoute(ctx, r.Name); err == nil {
			all = append(all, status)
		}
	}
	return all
}

// takesOver returns the put that gives a route the hosts, paths and guard of another.
func takesOver(r, other *api.Route) api.RoutePut {
	put := api.RoutePut{Route: *r, IfMatch: &r.Revision}
	put.Route.Hosts, put.Route.Paths = other.Hosts, other.Paths
	if r.Guard != nil || other.Guard != nil {
		put.Route.Guard, put.PasswordsFrom = cmp.Or(other.Guard, &api.Guard{}), other.Name
	}
	return put
}
