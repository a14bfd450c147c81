package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) joinTokenCommand() *cobra.Command {
	var req api.JoinTokenRequest
	var long bool
	var out string
	cmd := alone(&cobra.Command{
		Use: "join-token", Short: "Make a token with which a server joins the cluster",
		Long: `Makes a join token and prints it alone on a line. The token holds the cluster's
address, its fingerprint and a ticket for its secret. You can limit and revoke
the ticket.

With --long the token holds the secret itself. Only 'ten secret rotate' revokes
such a token.`,
		Example: "  ten join-token --expires 1h --uses 1 --out token\n  ten serve --token-file token   # on the new server",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("uses") && req.MaxUses < 1 { // a count that came out as 0 is not any number
				return refused(cmd, &api.FieldError{Field: "--uses", Got: strconv.Itoa(req.MaxUses), Want: "1 or more"})
			}
			if long {
				return a.longToken(cmd, req, out)
			}
			t, err := fetchWith(cmd.Context(), a, "making a join token", answerTime, (*client.Client).CreateJoinToken, req)
			switch {
			case err != nil:
				return err
			case out != "":
				return a.keepJoinToken(out, t.Text, a.limits(&t.JoinToken), &t.JoinToken)
			case a.json:
				return a.printJSON(t)
			}
			return errors.Join(a.printf("%s\n", t.Text), a.joinHint(a.limits(&t.JoinToken), "FILE"))
		},
	}, a.joinTokenListCommand(), a.joinTokenRemoveCommand())
	cmd.Flags().Var((*durationFlag)(&req.ExpiresIn), "expires", "how long it is valid (default: until it is revoked)")
	cmd.Flags().IntVar(&req.MaxUses, "uses", 0, "`number` of servers that can join with it (default: any number)")
	cmd.Flags().StringVar(&req.Description, "description", "", "what it is for, shown by 'ten join-token ls'")
	cmd.Flags().BoolVar(&long, "long", false, "put the secret itself into it")
	outFlag(cmd, &out)
	return cmd
}

// joinHint says on stderr what to do with a token: scripts read stdout.
func (a *app) joinHint(limits, file string) error {
	a.note("%s; on the new server: ten serve --token-file %s", limits, shellWord(file))
	return nil
}

// keepJoinToken writes a token to a file. With --json it prints about.
func (a *app) keepJoinToken(file, text, limits string, about any) error {
	switch err := a.keep(file, text); {
	case err != nil:
		return err
	case a.json:
		return a.printJSON(about)
	default:
		return a.joinHint(limits, filepath.Base(file))
	}
}

// limits says in words how long and how often a token is valid.
func (a *app) limits(t *api.JoinToken) string {
	out := "valid until it is revoked"
	if !t.ExpiresAt.IsZero() {
		out = "valid until " + t.ExpiresAt.In(a.zone).Format("2006-01-02 15:04")
	}
	switch t.MaxUses {
	case 0:
		return out
	case 1:
		return out + ", for one server"
	default:
		return fmt.Sprintf("%s, for %d servers", out, t.MaxUses)
	}
}

const holdsSecret = "holds the cluster's secret" //nolint:gosec // and is none

// longToken makes a token that holds the cluster's secret. It reads the secret from the disk of the
// server on this machine: no server answers with it.
func (a *app) longToken(cmd *cobra.Command, req api.JoinTokenRequest, out string) error {
	if req != (api.JoinTokenRequest{}) {
		return refused(cmd, errors.New("a token with --long can't be limited: leave out --expires, --uses and --description"))
	}
	dir, err := a.localDirectory(cmd, a.hooks.LongToken != nil)
	if err != nil {
		return err
	}
	var addresses []string
	err = a.call(cmd.Context(), "asking for the addresses", answerTime, func(ctx context.Context, c *client.Client) error {
		nodes, err := c.Nodes(ctx)
		for _, n := range nodes {
			if n.PeerAddress != "" && n.Reachable() {
				addresses = append(addresses, n.PeerAddress)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	text, err := a.hooks.LongToken(dir, addresses)
	switch {
	case err != nil:
		return localError(err)
	case out != "":
		return a.keepJoinToken(out, text, holdsSecret, map[string]string{"file": out})
	case a.json:
		return a.printJSON(map[string]string{"text": text})
	}
	return errors.Join(a.printf("%s\n", text), a.joinHint(holdsSecret, "FILE"))
}

func (a *app) joinTokenListCommand() *cobra.Command {
	return lists(a, &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the join tokens, without their secrets", Example: "  ten join-token ls",
	}, "join tokens", (*client.Client).JoinTokens, "no join tokens", a.joinTokenTable)
}

func (a *app) joinTokenTable(tokens []*api.JoinToken) *table {
	t := &table{columns: []column{
		{title: "ID"},
		{title: "EXPIRES"},
		{title: "USES", right: true, drop: 1},
		{title: "DESCRIPTION", min: 10, drop: 2, optional: true},
	}}
	for _, tok := range tokens {
		expires, uses := "never", strconv.Itoa(tok.Uses)
		if at := tok.ExpiresAt; !at.IsZero() {
			expires = at.In(a.zone).Format("2006-01-02 15:04")
			if !at.After(a.now()) {
				expires = "expired"
			}
		}
		if tok.MaxUses > 0 {
			uses += " of " + strconv.Itoa(tok.MaxUses)
		}
		t.rows = append(t.rows, []string{tok.ID, expires, uses, tok.Description})
	}
	return t
}

func (a *app) joinTokenRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm ID", Aliases: []string{"revoke"}, Short: "Revoke a join token", Args: between(1, 1),
		Long:    `Revokes a join token. Servers that have joined with it stay.`,
		Example: "  ten join-token rm 2eb1ca695d03",
		ValidArgsFunction: complete(1, func(ctx context.Context) []string {
			return named(ctx, a, (*client.Client).JoinTokens, func(t *api.JoinToken) string { return t.ID })
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.call(cmd.Context(), "revoking", answerTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteJoinToken(ctx, args[0])
			})
			if err != nil {
				return lookUp(err, seeJoinTokens)
			}
			return a.printResult(nil, "join token %s is revoked", args[0])
		},
	}
}
