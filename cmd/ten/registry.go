package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/server/config"
)

func (a *app) registryCommand() *cobra.Command {
	list := func(cmd *cobra.Command) *cobra.Command {
		return lists(a, cmd, "registries", (*client.Client).ImageRegistries, "no registry has a login or settings; public images need none", registryTable)
	}
	return alone(list(&cobra.Command{
		Use: "registry", Short: "Log the cluster in to registries of images; mirrors", Example: "  ten registry",
		Long: `Lists the registries of container images that have a login or settings. One server
pulls an image, and the others get its files from there. 'ten provider' is about
the registry for Terraform.`,
	}), list(&cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the registries that have a login or settings", Example: "  ten registry list",
	}), a.registryLoginCommand(), a.registryLogoutCommand(), a.registryImportCommand(), a.registrySetCommand(), a.registryRemoveCommand())
}

func registryTable(all []*api.ImageRegistry) *table {
	t := &table{columns: []column{{title: "REGISTRY"}, {title: "USER"}, {title: "CONNECTION", optional: true}, {title: "MIRRORS", optional: true, min: 12}, {title: "SOURCE"}}}
	for _, r := range all {
		var connection []string
		if r.PlainHTTP {
			connection = append(connection, "plain HTTP")
		}
		if r.CA != "" {
			connection = append(connection, "own CA")
		}
		t.rows = append(t.rows, []string{r.Host, cmp.Or(r.Username, "-"), strings.Join(connection, ", "), strings.Join(r.Mirrors, ","), string(r.Source)})
	}
	return t
}

func (a *app) registryHosts(ctx context.Context) []string {
	return named(ctx, a, (*client.Client).ImageRegistries, func(r *api.ImageRegistry) string { return r.Host })
}

// onRegistry gives run the checked host of the first argument.
func onRegistry(run func(cmd *cobra.Command, host string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		r := api.ImageRegistry{Host: api.ImageHost(args[0])}
		if err := r.Validate(); err != nil {
			return refused(cmd, err)
		}
		return run(cmd, r.Host)
	}
}

// editRegistry changes some settings of a registry. It removes a registry that has none left.
func (a *app) editRegistry(ctx context.Context, host string, edit func(*api.ImageRegistry) error) (*api.ImageRegistry, error) {
	return fetch(ctx, a, "changing registry "+host, waitTime, func(c *client.Client, ctx context.Context) (*api.ImageRegistry, error) {
		r, err := c.ImageRegistry(client.Consistent(ctx), host)
		if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeConflict { // or the stored ones can't be read
			r, err = &api.ImageRegistry{Host: host}, nil
		}
		if err == nil {
			err = edit(r)
		}
		switch bare := (&api.ImageRegistry{Host: host}); {
		case err != nil:
			return nil, err
		case !r.Equal(bare):
			return c.PutImageRegistry(ctx, r, new(r.Revision))
		case r.Revision != 0:
			return bare, c.DeleteImageRegistry(ctx, host, &r.Revision)
		default:
			return bare, nil
		}
	})
}

func (a *app) storeLogin(ctx context.Context, host, user, password string) (*api.ImageRegistry, error) {
	return a.editRegistry(ctx, host, func(r *api.ImageRegistry) error {
		r.Username, r.Password = user, password
		return nil
	})
}

func (a *app) registryLoginCommand() *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "login HOST --username USER", Short: "Store the login for a registry", Args: between(1, 1), ValidArgsFunction: complete(1, a.registryHosts),
		Long: `Asks for a password or token, or reads it from standard input. The cluster keeps
it sealed, and never shows it. The next pull is the first to use it.`,
		Example: "  ten registry login docker.io -u acme\n  echo \"$TOKEN\" | ten registry login ghcr.io -u acme",
		RunE: onRegistry(func(cmd *cobra.Command, host string) error {
			if user == "" {
				return refused(cmd, errors.New("--username is missing"))
			}
			password, err := a.readHidden(cmd.Context(), "Password or token")
			if err != nil {
				return fmt.Errorf("read the password: %w", err)
			}
			if password == "" {
				return refused(cmd, errors.New("got no password: type it, or give it on standard input"))
			}
			r, err := a.storeLogin(cmd.Context(), host, user, password)
			if err != nil {
				return err
			}
			return a.printResult(r, "the servers pull from %s as %s", host, user)
		}),
	}
	cmd.Flags().StringVarP(&user, "username", "u", "", "the `user` as whom the servers pull")
	cmd.Flags().Bool("password-stdin", false, "no effect; scripts for 'docker login' have it")
	return cmd
}

func (a *app) registryLogoutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "logout HOST", Short: "Remove the login for a registry", Args: between(1, 1), ValidArgsFunction: complete(1, a.registryHosts),
		Long:    "Removes the login and keeps the other settings. Images that were pulled stay.",
		Example: "  ten registry logout ghcr.io",
		RunE: onRegistry(func(cmd *cobra.Command, host string) error {
			r, err := a.editRegistry(cmd.Context(), host, func(r *api.ImageRegistry) error {
				if r.Username == "" {
					return api.Errorf(api.CodeNotFound, "the cluster has no login for %s: 'ten registry list' shows those that it has", host)
				}
				r.Username = ""
				return nil
			})
			if err != nil {
				return err
			}
			return a.printResult(r, "the login for %s is removed", host)
		}),
	}
}

func (a *app) registrySetCommand() *cobra.Command {
	var asked config.Registry
	cmd := &cobra.Command{
		Use: "set HOST", Short: "Name the mirrors of a registry, or how to trust it", Args: between(1, 1), ValidArgsFunction: complete(1, a.registryHosts),
		Long: `Changes how the servers reach a registry. What you leave out keeps its value. An
empty value removes a setting, as in --mirror "". A mirror has the login and the
settings of its own host.`,
		Example: "  ten registry set docker.io --mirror mirror.example.com/hub\n  ten registry set 10.0.0.5:5000 --plain-http",
		RunE: onRegistry(func(cmd *cobra.Command, host string) error {
			given := cmd.Flags().Changed
			if !given("mirror") && !given("plain-http") && !given("ca-file") {
				return refused(cmd, errors.New("nothing to set: give --mirror, --plain-http or --ca-file"))
			}
			read, err := asked.Read()
			if err != nil {
				return err
			}
			r, err := a.editRegistry(cmd.Context(), host, func(r *api.ImageRegistry) error {
				if given("mirror") {
					r.Mirrors = read.Mirrors
				}
				if given("plain-http") {
					r.PlainHTTP = read.PlainHTTP
				}
				if given("ca-file") {
					r.CA = read.CA
				}
				return nil
			})
			if err != nil {
				return err
			}
			return a.printResult(r, "the next pull from %s has these settings", host)
		}),
	}
	cmd.Flags().StringSliceVar(&asked.Mirrors, "mirror", nil, "`HOST[/PREFIX]` to ask first; several in their order")
	cmd.Flags().BoolVar(&asked.PlainHTTP, "plain-http", false, "allow HTTP without TLS, also for the password")
	cmd.Flags().StringVar(&asked.CAFile, "ca-file", "", "`file` with further roots by which to trust the connection")
	must(cmd.MarkFlagFilename("ca-file"))
	return cmd
}

func (a *app) registryRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm HOST", Short: "Remove the login and all settings of a registry", Args: between(1, 1), ValidArgsFunction: complete(1, a.registryHosts),
		Example: "  ten registry rm ghcr.io",
		RunE: onRegistry(func(cmd *cobra.Command, host string) error {
			err := a.call(cmd.Context(), "removing registry "+host, waitTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteImageRegistry(ctx, host, nil)
			})
			if err != nil {
				return err
			}
			return a.printResult(&api.ImageRegistry{Host: host}, "the login and the settings of %s are removed", host)
		}),
	}
}
