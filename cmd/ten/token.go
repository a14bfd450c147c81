package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// pendingDir, in the data directory, holds the tokens that were made while no server ran. Each file is
// one token as JSON, with the SHA-256 and without the secret. The next `ten serve` imports the tokens
// and removes the files.
const pendingDir = ".ten/pending-tokens"

func (a *app) tokenGenCommand() *cobra.Command {
	var req api.TokenRequest
	var out string
	cmd := &cobra.Command{
		Use: "token-gen", Short: "Make a token for the API",
		Long: `Makes a token and prints it once, alone on a line indented by two spaces. An
admin token may do everything. It is also saved as api_token in the data
directory, where the other commands find it. A --tenant token may read only the
instances of that id, and what is about them, such as logs and storage.

The command works while the server on this machine runs, and before its first
start. A server that --server or TENEMENT_SERVER names makes the token itself,
and no file is saved. If that server is on localhost, and does not run or you
have no token for it yet, the command uses the data directory.`,
		Example: "  ten token-gen\n  ten token-gen --tenant alice --description 'alice, support' --expires 720h",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.Tenant != "" && !api.ValidName(req.Tenant) {
				return refused(cmd, &api.FieldError{Field: "--tenant", Got: req.Tenant, Want: "an instance's id"})
			}
			var path, pending string
			var saveErr error
			t, err := a.tokenOfNamedServer(cmd.Context(), req)
			if errors.Is(err, errUseDirectory) {
				if t, pending, err = a.makeToken(cmd.Context(), req); err == nil {
					path, saveErr = a.saveToken(t)
				}
			}
			if err != nil {
				return err
			}
			if out == "" {
				err = a.printToken(t, path)
			} else if err = a.keep(out, t.Secret); err == nil && a.json {
				err = a.printJSON(&t.Token)
			}
			err = errors.Join(err, saveErr) // the secret is printed even if the file could not be written
			if pending != "" {
				a.note("No server runs on %s: the token holds once one is started there.", cleanText(pending))
			}
			return err
		},
	}
	outFlag(cmd, &out)
	cmd.Flags().StringVar(&req.Tenant, "tenant", "", "make a token for the instances of this `id` only")
	cmd.Flags().StringVar(&req.Description, "description", "", "what it is for, shown by 'ten token list'")
	cmd.Flags().Var((*durationFlag)(&req.ExpiresIn), "expires", "how long it is valid (default: for ever)")
	return cmd
}

var errUseDirectory = errors.New("the data directory has to give the token")

// tokenOfNamedServer asks the server of --server for a token. It returns errUseDirectory if no server
// is named. It also does so for a server on this machine that can't give the first token: scripts set
// TENEMENT_SERVER before they have a server or a token.
func (a *app) tokenOfNamedServer(ctx context.Context, req api.TokenRequest) (*api.CreatedToken, error) {
	names := a.serverNames()
	if len(names) == 0 {
		return nil, errUseDirectory
	}
	t, err := fetchWith(ctx, a, "making a token", answerTime, (*client.Client).CreateToken, req)
	socket, exists := a.socket()
	foreign := func(name string) bool {
		return !isLocal(name) || strings.HasPrefix(name, "unix:") && name != socketURL(socket)
	}
	if a.hooks.DataDir == nil || slices.ContainsFunc(names, foreign) {
		return t, err
	}
	un, down := errors.AsType[*client.UnreachableError](err)
	if down && isRefused(un) || exists && a.tokenText() == "" && api.CodeOf(err) == api.CodeUnauthenticated {
		return nil, errUseDirectory
	}
	return t, err
}

// makeToken asks the local socket for a token. Without a server it leaves a token in the data
// directory for the next one, and returns that directory.
func (a *app) makeToken(ctx context.Context, req api.TokenRequest) (t *api.CreatedToken, pending string, err error) {
	path, ok := a.socket()
	if !ok {
		return a.pendingToken(req)
	}
	c, err := a.clientOf([]string{socketURL(path)}, "")
	if err != nil {
		return nil, "", err
	}
	defer c.Close()
	t, err = c.CreateToken(ctx, req)
	if un, ok := errors.AsType[*client.UnreachableError](err); ok && isRefused(un) {
		return a.pendingToken(req) // the server of this socket is gone
	}
	return t, "", err
}

// pendingToken makes a token that the next `ten serve` imports.
func (a *app) pendingToken(req api.TokenRequest) (made *api.CreatedToken, dir string, err error) {
	secret, id, hash, err := api.NewSecret(rand.Reader)
	if err != nil {
		return nil, "", err
	}
	now := a.now().UTC()
	t := api.Token{
		ID: id, Role: req.Role, Tenant: req.Tenant, Description: req.Description,
		SHA256: hash[:], CreatedAt: now,
	}
	if req.ExpiresIn > 0 {
		t.ExpiresAt = now.Add(req.ExpiresIn.Std())
	}
	t.SetDefaults()
	if err := t.Validate(); err != nil {
		return nil, "", err
	}
	b, err := json.Marshal(&t)
	if err != nil {
		return nil, "", fmt.Errorf("encode token: %w", err)
	}
	if dir, err = a.dataDirectory(); err != nil {
		return nil, "", err
	}
	pending := filepath.Join(dir, filepath.FromSlash(pendingDir))
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // instances of other users reach their data through it
		return nil, "", fmt.Errorf("make data directory: %w", err)
	}
	if err := os.MkdirAll(pending, 0o700); err != nil {
		return nil, "", fmt.Errorf("make data directory: %w", err)
	}
	if err := durable.WriteFile(filepath.Join(pending, id+".json"), b, 0o600); err != nil {
		return nil, "", fmt.Errorf("save token: %w", err)
	}
	return &api.CreatedToken{Token: *t.Redacted(), Secret: secret}, dir, nil
}

// saveToken writes an admin token of this machine's server to the file in which the commands look for
// one. It returns the path; "" when there is nothing to save.
func (a *app) saveToken(t *api.CreatedToken) (string, error) {
	if t.Role != api.RoleAdmin {
		return "", nil
	}
	dir, err := a.dataDirectory()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, tokenName)
	if err := durable.WriteFile(path, []byte(t.Secret+"\n"), 0o600); err != nil {
		return "", fmt.Errorf("save token: %w", err)
	}
	return path, nil
}

func (a *app) printToken(t *api.CreatedToken, path string) error {
	if a.json {
		return a.printJSON(t)
	}
	what := "Admin token"
	if t.Role == api.RoleTenant {
		what = "Token for the instances of " + t.Tenant
	}
	if !t.ExpiresAt.IsZero() {
		what += ", valid until " + t.ExpiresAt.In(a.zone).Format("2006-01-02 15:04")
	}
	if err := a.printf("%s. It is shown this once:\n\n  %s\n", what, t.Secret); err != nil || path == "" {
		return err
	}
	return a.printf("\nSaved to %s for the ten commands on this machine.\n", cleanText(path))
}

func (a *app) tokenCommand() *cobra.Command {
	list := lists(a, &cobra.Command{
		Use: "list", Short: "List the tokens, without their secrets", Example: "  ten token list",
	}, "tokens", (*client.Client).Tokens, "", a.tokenTable)
	revoke := &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token at once", Args: between(1, 1),
		Example: "  ten token revoke 2eb1ca695d03",
		ValidArgsFunction: complete(1, func(ctx context.Context) []string {
			return named(ctx, a, (*client.Client).Tokens, func(t *api.Token) string { return t.ID })
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.call(cmd.Context(), "revoking", answerTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteToken(ctx, args[0])
			})
			if err != nil {
				return err
			}
			return a.printResult(nil, "token %s is revoked", args[0])
		},
	}
	return group(&cobra.Command{Use: "token", Short: "List and revoke tokens"}, list, revoke)
}

func (a *app) tokenTable(tokens []*api.Token) *table {
	t := &table{columns: []column{
		{title: "ID"},
		{title: "ROLE"},
		{title: "TENANT", min: 8, optional: true},
		{title: "CREATED", drop: 2},
		{title: "EXPIRES", drop: 1, optional: true},
		{title: "DESCRIPTION", min: 10, drop: 3, optional: true},
	}}
	day := func(at time.Time) string {
		if at.IsZero() {
			return ""
		}
		return at.In(a.zone).Format("2006-01-02")
	}
	for _, tok := range tokens {
		t.rows = append(t.rows, []string{
			tok.ID, string(tok.Role), tok.Tenant, day(tok.CreatedAt), day(tok.ExpiresAt), tok.Description,
		})
	}
	return t
}
