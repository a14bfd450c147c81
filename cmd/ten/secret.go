package main

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) secretCommand() *cobra.Command {
	var out string
	cmd := alone(&cobra.Command{
		Use: "secret", Short: "Print or replace the cluster's secret",
		Long: `Prints the secret of this machine's cluster. Another server joins with it by
'ten serve --secret-file'. Anybody who has the secret can join, read and change
everything. 'ten join-token' makes a token that you can limit and revoke.`,
		Example: "  ten secret --out secret",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := a.localDirectory(cmd, a.hooks.Secret != nil)
			if err != nil {
				return err
			}
			text, err := a.hooks.Secret(dir)
			if err != nil {
				return localError(err)
			}
			return a.printSecret(text, out)
		},
	}, a.secretNewCommand(), a.secretRotateCommand(), a.secretStatusCommand())
	outFlag(cmd, &out)
	return cmd
}

// printSecret prints a secret, or writes it to a file if out names one.
func (a *app) printSecret(text, out string) error {
	if out != "" {
		if err := a.keep(out, text); err != nil || !a.json {
			return err
		}
		return a.printJSON(map[string]string{"file": out})
	}
	if a.json {
		return a.printJSON(map[string]string{"secret": text})
	}
	return a.printf("%s\n", text)
}

// localDirectory returns the data directory, for a command that reads it without asking the server.
func (a *app) localDirectory(cmd *cobra.Command, supported bool) (string, error) {
	if !supported {
		return "", fmt.Errorf("%s needs Linux", cmd.CommandPath())
	}
	if len(a.servers) > 0 {
		return "", refused(cmd, errors.New("this reads the data directory on this machine: name it with --data-dir, not --server"))
	}
	return a.dataDirectory()
}

// localError adds a hint to an error about the data directory.
func localError(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return &hintError{err: err, hint: "this is for root and the server's own user: use sudo"}
	case errors.Is(err, fs.ErrNotExist):
		return &hintError{err: err, hint: "name the server's data directory with --data-dir"}
	default:
		return err
	}
}

func (a *app) secretNewCommand() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use: "new", Short: "Print a secret for a new cluster", Args: between(0, 0),
		Long: `Makes and prints a secret for a new cluster whose servers are set up together. A
single 'ten serve' makes its own secret.`,
		Example: "  ten secret new --out secret\n  ten serve --secret-file secret --join A,B,C --bootstrap-expect 3  # on each",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.hooks.NewSecret == nil {
				return fmt.Errorf("%s needs Linux", cmd.CommandPath())
			}
			text, err := a.hooks.NewSecret()
			if err != nil {
				return err
			}
			return a.printSecret(text, out)
		},
	}
	outFlag(cmd, &out)
	return cmd
}

func (a *app) secretRotateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rotate", Short: "Replace the cluster's secret, on all nodes", Args: between(0, 0),
		Long: `Begins to replace the cluster's secret, without an interruption. All nodes learn
the new secret, then use it, then forget the old one. 'ten secret status' shows
the progress. The rotation waits for nodes that are down. No node can join
meanwhile, and earlier join tokens stop working.`,
		Example: "  ten secret rotate && ten secret status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := fetch(cmd.Context(), a, "rotating the secret", answerTime, (*client.Client).RotateSecret)
			if err != nil {
				return err
			}
			return a.printResult(s, "the secret is being replaced; 'ten secret status' shows how far that is")
		},
	}
}

func (a *app) secretStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the progress of 'ten secret rotate'", Args: between(0, 0),
		Example: "  ten secret status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := fetch(cmd.Context(), a, "asking", answerTime, (*client.Client).Secret)
			switch {
			case err != nil:
				return err
			case a.json:
				return a.printJSON(s)
			}
			if err := a.printf("%s\n", secretText(s)); err != nil {
				return err
			}
			return a.printTable(secretTable(s))
		},
	}
}

// secretText says in a sentence how far a rotation is.
func secretText(s *api.SecretStatus) string {
	confirmed := 0
	for _, n := range s.Nodes {
		if n.Confirmed {
			confirmed++
		}
	}
	step := map[api.SecretPhase]string{
		api.SecretInstall: "step 1 of 3: all nodes learn the new secret",
		api.SecretUse:     "step 2 of 3: all nodes use the new secret",
		api.SecretRemove:  "step 3 of 3: all nodes forget the old secret",
	}[s.Phase]
	switch {
	case s.Complete && s.Phase == "":
		return "the secret has never been replaced"
	case s.Complete:
		return "the secret has been replaced, on every node"
	default:
		return fmt.Sprintf("%s; %d of %d have", step, confirmed, len(s.Nodes))
	}
}

func secretTable(s *api.SecretStatus) *table {
	t := &table{columns: []column{
		{title: "NODE", min: 10},
		{title: "CONFIRMED"},
		{title: "SECRETS", min: 10, drop: 1},
	}}
	for _, n := range s.Nodes {
		confirmed := "no"
		if n.Confirmed {
			confirmed = "yes"
		}
		t.rows = append(t.rows, []string{n.Name, confirmed, strings.Join(n.Secrets, ", ")})
	}
	return t
}
