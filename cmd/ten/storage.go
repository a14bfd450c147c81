package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) storageCommand() *cobra.Command {
	return group(&cobra.Command{
		Use: "storage", Short: "List, remove and recover the data of instances",
		Long: `Each instance has a data directory on its node, limited by storage_quota_mb. The
data stay when the instance is removed, and a new instance of the same name gets
them. 'ten storage gc' and 'ten rm --data' remove them.`,
	}, a.storageListCommand(), a.storageGCCommand(), a.storageAdoptCommand(), a.storageDiffCommand())
}

func (a *app) storageListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls [SERVICE[:ID]]", Aliases: []string{"list"}, Short: "List each instance's size, replicas and newest backup", Args: between(0, 1),
		Long: `Lists the size of each instance's data directory. ENFORCED names what refuses
writes beyond the quota: a project quota of the file system, or a disk image. A
soft quota is only measured. REPLICAS and BACKUP say how old the newest copies
are. USED is ? if the instance's server does not answer.`,
		Example:           "  ten storage ls\n  ten storage ls notes",
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := fetch(cmd.Context(), a, "measuring storage", waitTime, (*client.Client).Storages)
			if err != nil {
				return err
			}
			all = slices.DeleteFunc(all, func(s *api.Storage) bool { return !selects(args, s.Service+":"+s.ID) })
			if n := slices.IndexFunc(all, func(s *api.Storage) bool { return s.Backup != nil && s.Backup.Problem != "" }); n >= 0 && !a.json {
				a.tell("warning", "the backups are unknown: "+all[n].Backup.Problem)
			}
			return printRows(a, all, "no instances", a.storageTable)
		},
	}
}

// selects reports whether an optional argument, SERVICE or SERVICE:ID, includes the instance.
func selects(args []string, instance string) bool {
	return len(args) == 0 || instance == args[0] || strings.HasPrefix(instance, args[0]+":")
}

func (a *app) backupCell(b *api.StorageBackup) string {
	switch {
	case b == nil:
		return ""
	case b.Problem != "":
		return "?"
	case b.TakenAt.IsZero():
		return "none"
	default:
		return ago(a.now().Sub(b.TakenAt)) + " old"
	}
}

func (a *app) storageTable(all []*api.Storage) *table {
	t := &table{columns: []column{
		{title: "INSTANCE", min: 12},
		{title: "USED", right: true},
		{title: "QUOTA", right: true, optional: true},
		{title: "%", right: true, optional: true, color: func(cell string) string {
			if len(cell) > 2 || cell >= "80" && len(cell) == 2 { // of 100 and more, or nearly
				return styleYellow
			}
			return ""
		}},
		{title: "ENFORCED", drop: 2, optional: true},
		{title: "REPLICAS", optional: true},
		{title: "BACKUP", optional: true},
		{title: "PERSIST", drop: 1},
		{title: "PATH", min: 12, drop: 3},
	}}
	for _, s := range all {
		var quota, share, enforced string
		if s.Quota > 0 {
			quota, share, enforced = roughly(s.Quota), strconv.FormatInt(int64(100*s.Used/s.Quota), 10), "soft"
			if s.Enforced != "" {
				enforced = string(s.Enforced)
			}
		}
		used := roughly(s.Used)
		if s.Unmeasured {
			used, share, enforced = "?", "", ""
		}
		persist := "yes"
		if !s.Persist {
			persist = "no"
		}
		name := api.Ref{Service: s.Service, ID: s.ID}.String()
		t.rows = append(t.rows, []string{name, used, quota, share, enforced, replicasCell(s), a.backupCell(s.Backup), persist, s.Path})
	}
	return t
}

// roughly writes a size for people, in at most one decimal place.
func roughly(n api.Size) string {
	for _, u := range []struct {
		name string
		size api.Size
	}{{"TiB", api.TiB}, {"GiB", api.GiB}, {"MiB", api.MiB}, {"KiB", api.KiB}} {
		if n >= u.size {
			return strings.TrimSuffix(fmt.Sprintf("%.1f", float64(n)/float64(u.size)), ".0") + u.name
		}
	}
	return n.String()
}

func (a *app) storageGCCommand() *cobra.Command {
	var yes, all, dry bool
	cmd := &cobra.Command{
		Use: "gc [SERVICE|SERVICE:ID]", Short: "Remove data that belong to no instance", Args: between(0, 1),
		Long: `Lists the files on the nodes that belong to no instance, asks, and removes them.
These are data and snapshots of removed instances, replaced or unfinished
copies, and unused images. A new instance of such a name then starts empty.
Unreachable nodes are left out.

A node that was lost may hold the only copy of an instance's earlier data. That
copy is listed, and only --all removes it. 'ten storage adopt' gives it back to
the instance.`,
		Example:           "  ten storage gc --dry-run\n  ten storage gc notes --yes",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			found, names, err := a.leftovers(cmd.Context())
			if err != nil {
				return err
			}
			found = slices.DeleteFunc(found, func(l *api.Leftover) bool { return !selects(args, l.Instance) })
			if a.json && (dry || len(found) == 0) {
				return printList(a, found)
			}
			if len(found) == 0 {
				return a.printf("nothing to remove\n")
			}
			if !a.json {
				if err := a.printTable(leftoverTable(found, names)); err != nil {
					return err
				}
			}
			what, shown := "all of this", len(found)
			if !all {
				found = slices.DeleteFunc(found, func(l *api.Leftover) bool { return l.Precious })
			}
			if len(found) < shown {
				what = "the rest"
				a.note("some of this may be the only copy of what an instance had stored: 'ten storage adopt' takes it back, 'ten storage gc --all' removes it")
			}
			if dry || len(found) == 0 {
				return nil
			}
			return a.removeLeftovers(cmd, found, what, yes)
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show it")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&all, "all", false, "also remove data that may be the only copy")
	return cmd
}

// removeLeftovers removes leftovers once the user has confirmed.
func (a *app) removeLeftovers(cmd *cobra.Command, found []*api.Leftover, what string, yes bool) error {
	req := api.StorageGC{Leftovers: make([]api.Leftover, len(found))}
	for i, l := range found {
		req.Leftovers[i] = *l
	}
	if err := a.confirm(cmd, fmt.Sprintf("remove %s for good, %s?", what, roughly(sizeOf(found))), yes); err != nil {
		return err
	}
	removed, err := fetchWith(cmd.Context(), a, "removing", waitTime, (*client.Client).RemoveLeftovers, req)
	if err != nil {
		return err
	}
	if a.json {
		return printList(a, removed)
	}
	return a.printf("removed %d of %d, %s\n", len(removed), len(found), roughly(sizeOf(removed)))
}

func sizeOf(all []*api.Leftover) (size api.Size) {
	for _, l := range all {
		size += l.Size
	}
	return size
}

func leftoverTable(all []*api.Leftover, names map[string]string) *table {
	t := &table{columns: []column{
		{title: "PATH", min: 20},
		{title: "SIZE", right: true},
		{title: "NODE", min: 8, drop: 1},
		{title: "WHY", min: 12},
	}}
	for _, l := range all {
		t.rows = append(t.rows, []string{l.Path, roughly(l.Size), cmp.Or(names[l.Node], l.Node), l.Reason})
	}
	return t
}
