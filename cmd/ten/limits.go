package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
)

func (a *app) limitsCommand() *cobra.Command {
	var p patience
	var change api.SettingsChange
	var changed bool
	cmd := &cobra.Command{
		Use: "limits SERVICE:ID", Short: "Show or change the limits of one instance",
		Long: `Without flags, shows the limits of an instance. A flag gives the instance a limit
of its own, and 0 gives it the service's again. A change restarts that instance
alone; a new quota needs no restart.`,
		Example: "  ten limits notes:alice\n  ten limits notes:alice --memory 1GiB --cpu 200",
		Args:    between(1, 1), ValidArgsFunction: complete(1, a.instanceNames),
		RunE: onInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error {
			if changed {
				return a.changeSettings(cmd.Context(), ref, change, p)
			}
			return a.showLimits(cmd.Context(), ref)
		}),
	}
	size := func(to **api.Size, name, usage string) {
		cmd.Flags().Func(name, usage, func(text string) error {
			if n, err := strconv.Atoi(text); err == nil && n != 0 { // the file counts MiB, and the API bytes
				return errors.New("want a size with its unit, such as 512MiB")
			}
			n, err := api.ParseSize(text)
			*to, changed = &n, true
			return err
		})
	}
	count := func(to **int, name, usage string) {
		cmd.Flags().Func(name, usage, func(text string) error {
			n, err := strconv.Atoi(text)
			*to, changed = &n, true
			return err
		})
	}
	size(&change.MemoryLimit, "memory", "most memory, a `size` such as 512MiB")
	count(&change.CPULimit, "cpu", "most CPU, in `percent` of one")
	count(&change.CPUShares, "cpu-shares", "its `weight` when instances compete for the CPU")
	count(&change.PidsLimit, "pids", "greatest `number` of processes and threads")
	size(&change.IOLimit, "io", "`size` that it may read from the disk a second, and write")
	size(&change.StorageQuota, "storage", "room for its data, a `size`")
	p.addFlags(cmd)
	return cmd
}

// limitRow is a row of 'ten limits'.
type limitRow struct {
	Name  string `json:"name"`
	Value int64  `json:"value"` // sizes in bytes; 0: not set
	From  string `json:"from,omitempty"`
	text  string
}

func limitOf[T int | api.Size](name string, own, service T) limitRow {
	value := cmp.Or(own, service)
	row := limitRow{Name: name, Value: int64(value), From: fromService, text: fmt.Sprint(value)}
	if own != 0 {
		row.From = fromInstance
	} else if service == 0 {
		row.From, row.text = "", "not set"
	}
	return row
}

func (a *app) showLimits(ctx context.Context, ref api.Ref) error {
	s, own, err := a.settingsOf(ctx, ref)
	if err != nil {
		return err
	}
	rows := []limitRow{
		limitOf("memory", own.MemoryLimit, s.MemoryLimit), limitOf("cpu", own.CPULimit, s.CPULimit),
		limitOf("cpu-shares", own.CPUShares, s.CPUShares), limitOf("pids", own.PidsLimit, s.PidsLimit),
		limitOf("io", own.IOLimit, s.IOLimit), limitOf("storage", own.StorageQuota, s.StorageQuota),
	}
	return printRows(a, rows, "", func(rows []limitRow) *table {
		t := &table{columns: []column{{title: "LIMIT"}, {title: "VALUE", right: true}, {title: "FROM", optional: true}}}
		for _, row := range rows {
			t.rows = append(t.rows, []string{row.Name, row.text, row.From})
		}
		return t
	})
}
