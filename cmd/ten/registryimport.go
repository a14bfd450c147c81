package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/runtime/image"
)

// No error of this file repeats what it has read: any part of that may be a secret.

// dockerConfig is what Docker's config.json says about logins.
type dockerConfig struct {
	Auths map[string]struct {
		Auth, Username, Password, IdentityToken string
	}
	CredsStore  string
	CredHelpers map[string]string
}

func (a *app) registryImportCommand() *cobra.Command {
	var hosts []string
	cmd := &cobra.Command{
		Use: "import [FILE]", Short: "Store the logins of Docker's config.json", Args: between(0, 1),
		Long: `Copies logins from this machine to the cluster. FILE is ~/.docker/config.json by
default. The command runs the credential helpers that the file names. A helper's
token may expire, as those of Amazon and Google do: import it before each deploy.`,
		Example: "  ten registry import\n  ten registry import ci/config.json --host ghcr.io",
		RunE: func(cmd *cobra.Command, args []string) error {
			home, _ := os.UserHomeDir() // without one the file is not found
			name := append(args, filepath.Join(cmp.Or(a.getenv("DOCKER_CONFIG"), filepath.Join(home, ".docker")), "config.json"))[0]
			return a.importLogins(cmd.Context(), name, hosts)
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "only the logins for these `hosts`")
	return cmd
}

func (a *app) importLogins(ctx context.Context, name string, only []string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return fmt.Errorf("read Docker's logins: %w", err)
	}
	var file dockerConfig
	if json.Unmarshal([]byte(typed.Decode(text)), &file) != nil {
		return api.Errorf(api.CodeInvalid, "read %s: it is not the JSON of Docker's config.json", name)
	}
	servers := file.servers()
	if len(only) == 0 {
		only = slices.Sorted(maps.Keys(servers))
	}
	if len(only) == 0 {
		return api.Errorf(api.CodeNotFound, "%s has no login: 'ten registry login' stores one without Docker", name)
	}
	var logins []api.ImageRegistry
	for _, host := range only {
		r, err := file.login(ctx, api.ImageHost(host), servers[api.ImageHost(host)])
		if err = cmp.Or(err, r.Validate()); err != nil {
			return &hintError{err: fmt.Errorf("import the login for %s: %w", cleanText(host), err), hint: "nothing is stored; --host chooses logins, and 'ten registry login' asks for one"}
		}
		logins = append(logins, r)
	}
	stored := make([]*api.ImageRegistry, len(logins))
	for i, r := range logins {
		if stored[i], err = a.storeLogin(ctx, r.Host, r.Username, r.Password); err != nil {
			return err
		}
	}
	return printRows(a, stored, "", registryTable)
}

// servers returns the file's spelling of each host. Docker keeps other tokens under longer URLs.
func (c *dockerConfig) servers() map[string]string {
	all := map[string]string{}
	for _, server := range slices.Concat(slices.Sorted(maps.Keys(c.Auths)), slices.Sorted(maps.Keys(c.CredHelpers))) {
		if host := api.ImageHost(server); api.ValidImageHost(host) {
			all[host] = server
		}
	}
	return all
}

func (c *dockerConfig) login(ctx context.Context, host, server string) (r api.ImageRegistry, err error) {
	entry, helper := c.Auths[server], c.CredHelpers[server]
	r = api.ImageRegistry{Host: host, Username: entry.Username, Password: entry.Password}
	switch {
	case server == "":
	case helper != "" || c.CredsStore != "" && entry.Auth+entry.Password+entry.IdentityToken == "":
		r.Username, r.Password, err = askHelper(ctx, cmp.Or(helper, c.CredsStore), server)
	case entry.IdentityToken != "":
		r.Username, r.Password = image.TokenUser, entry.IdentityToken
	case entry.Auth != "":
		pair, err := base64.StdEncoding.DecodeString(entry.Auth)
		if err != nil {
			return r, api.Errorf(api.CodeInvalid, `its "auth" is not base64`)
		}
		if user, password, ok := strings.Cut(string(pair), ":"); ok {
			r.Username, r.Password = user, password
		}
	}
	if err == nil && (r.Username == "" || r.Password == "") {
		err = api.Errorf(api.CodeNotFound, "the file has no user and password for it")
	}
	return r, err
}

// askHelper speaks the protocol of Docker's credential helpers.
func askHelper(ctx context.Context, helper, server string) (user, password string, _ error) {
	program := "docker-credential-" + helper
	if strings.ContainsAny(helper, `/\`) {
		return "", "", api.Errorf(api.CodeInvalid, "the credential helper %q is a path: want a name", helper)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // a keychain may ask its user
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "get")
	cmd.Stdin, cmd.WaitDelay = strings.NewReader(server), time.Second
	out, err := cmd.Output()
	var answer struct{ Username, Secret string }
	if err == nil && json.Unmarshal(out, &answer) != nil {
		err = errors.New("its answer is not JSON")
	}
	if err != nil {
		return "", "", fmt.Errorf("ask the credential helper %s: %w", cleanText(program), err)
	}
	return answer.Username, answer.Secret, nil
}
