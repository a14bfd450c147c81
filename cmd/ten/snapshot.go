package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/durable"
)

func (a *app) snapshotSaveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "save FILE", Short: "Save the cluster's whole state to a file", Args: between(1, 1),
		Long: `Saves the cluster's services, instances, fleets, tokens and nodes to a file; -
writes to standard output. Bundles and the data of instances are not included.
The file holds all secret variables unencrypted, so keep it secret.`,
		Example: "  ten cluster snapshot save backup.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			var size int64
			err := a.call(cmd.Context(), "saving a snapshot", waitTime, func(ctx context.Context, c *client.Client) (err error) {
				size, err = a.saveTo(args[0], func(w io.Writer) (int64, error) { return c.SaveSnapshot(ctx, w) })
				return err
			})
			if err != nil || args[0] == "-" {
				return err
			}
			return a.printResult(map[string]any{"file": args[0], "bytes": size}, "wrote %s, %s", args[0], api.Size(size))
		},
	}
}

// saveTo writes a file whole or not at all, for its owner alone to read; "-" is stdout.
func (a *app) saveTo(path string, write func(io.Writer) (int64, error)) (n int64, err error) {
	if path == "-" {
		return write(a.stdout)
	}
	err = durable.Write(path, 0o600, func(w io.Writer) (err error) {
		n, err = write(w)
		return err
	})
	if err != nil {
		return n, fmt.Errorf("save snapshot: %w", err)
	}
	return n, nil
}

func (a *app) snapshotRestoreCommand() *cobra.Command {
	var yes, force bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Replace the cluster's whole state by a saved one", Args: between(1, 1),
		Long: `Replaces the cluster's state by a snapshot. Later changes are lost, and
instances that were made later are stopped. The cluster keeps its present
members.`,
		Example: "  ten cluster snapshot restore backup.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return refused(cmd, fmt.Errorf("read snapshot: %w", err))
			}
			defer func() { _ = f.Close() }() // only read
			fi, err := f.Stat()
			if err != nil {
				return fmt.Errorf("read snapshot: %w", err)
			}
			if !fi.Mode().IsRegular() { // the request needs its size
				return refused(cmd, fmt.Errorf("read snapshot: got %s, want a file, not a directory or a pipe", args[0]))
			}
			if err := a.confirm(cmd, "replace the whole state of the cluster by "+args[0]+"?", yes); err != nil {
				return err
			}
			err = a.call(cmd.Context(), "restoring "+args[0], waitTime, func(ctx context.Context, c *client.Client) error {
				return c.RestoreSnapshot(ctx, f, fi.Size(), force)
			})
			if err != nil {
				return err
			}
			return a.printResult(nil, "the state is that of %s", args[0])
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&force, "force", false, "accept a snapshot of another cluster")
	return cmd
}

func (a *app) snapshotInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Check a snapshot and show its contents", Args: between(1, 1),
		Long:    `Checks a whole snapshot and shows its contents. The command needs no server.`,
		Example: "  ten cluster snapshot inspect backup.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			if a.hooks.InspectSnapshot == nil {
				return fmt.Errorf("%s needs Linux", cmd.CommandPath())
			}
			f, err := os.Open(args[0])
			if err != nil {
				return refused(cmd, fmt.Errorf("read snapshot: %w", err))
			}
			defer func() { _ = f.Close() }() // only read
			s, err := a.hooks.InspectSnapshot(f)
			switch {
			case err != nil:
				return fmt.Errorf("read snapshot %s: %w", args[0], err)
			case a.json:
				return a.printJSON(s)
			}
			return a.printSnapshot(s)
		},
	}
}

func (a *app) printSnapshot(s *snapshotInfo) error {
	at := ""
	if !s.CreatedAt.IsZero() {
		at = s.CreatedAt.In(a.zone).Format(time.DateTime)
	}
	return a.printPairs(10, [][2]string{
		{"cluster", s.ClusterID},
		{"saved", at},
		{"by", s.Node},
		{"index", strconv.FormatUint(s.Index, 10)},
		{"format", strconv.Itoa(s.Version)},
		{"services", strconv.Itoa(s.Services)},
		{"instances", strconv.Itoa(s.Instances)},
		{"fleets", strconv.Itoa(s.Fleets)},
		{"nodes", strconv.Itoa(s.Nodes)},
		{"tokens", strconv.Itoa(s.Tokens)},
	})
}
