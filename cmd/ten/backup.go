package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/server/config"
)

func (a *app) backupCommand() *cobra.Command {
	var req api.BackupRequest
	cmd := &cobra.Command{
		Use: "backup", Short: "Back up the state and all data, outside the servers",
		Long: `Makes a backup now: the state, the bundles in use, and what has changed in the
instances' data. Programs keep running. The command fails if the backup lacks
an instance. 'ten backup set' names the repository and the schedule first.
'ten restore' brings data back.`,
		Example: "  ten backup key ~/backup.key\n  ten backup set /mnt/backups --key-file ~/backup.key\n  ten backup",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.WithoutRestore && !req.TakeOver {
				return refused(cmd, errors.New("--without-restore needs --take-over"))
			}
			b, err := fetchWith(cmd.Context(), a, "making a backup", noLimit, (*client.Client).CreateBackup, req)
			if isCanceled(err) {
				a.tell("interrupted", "the backup is given up; 'ten backup ls' lists the finished ones")
			}
			if err != nil {
				return err
			}
			err = a.printResult(b, "backup of %s: %s with %s, %s sent, %d checked", a.clockTime(b.Time),
				counted(b.Instances, "instance"), roughly(api.Size(b.Size)), roughly(api.Size(b.Sent)), len(b.Checked))
			if b.Problem != "" {
				return api.Errorf(api.CodeFailed, "%s", b.Problem)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&req.TakeOver, "take-over", false, "continue the backups of another cluster, which is gone")
	cmd.Flags().BoolVar(&req.WithoutRestore, "without-restore", false, "take over although its data were not restored and are not wanted")
	return alone(withBackupHint(cmd), a.backupKeyCommand(), a.backupSetCommand(),
		withBackupHint(a.backupStatusCommand()), withBackupHint(a.backupListCommand()), withBackupHint(a.backupOffCommand()))
}

// withBackupHint replaces the usual hint at instances and services when something is not found.
func withBackupHint(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if api.CodeOf(err) == api.CodeNotFound {
			return &hintError{err: err, hint: "'ten backup --help' shows the first steps"}
		}
		return err
	}
	return cmd
}

const secondLayout = "2006-01-02T15:04:05"

// clockTime writes a time as --at reads it.
func (a *app) clockTime(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return t.In(a.zone).Format(secondLayout)
}

func (a *app) backupKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "key FILE", Short: "Make the key for a new repository", Args: between(1, 1),
		Long: `Writes a new key to a file that only you can read. Keep a copy away from the
servers, and none in an app's directory. Nobody can read the backups without it,
and the cluster never shows it.`,
		Example: "  ten backup key ~/backup.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return refused(cmd, errors.New("name a file: the key is never printed"))
			}
			if _, err := os.Lstat(args[0]); err == nil {
				return fmt.Errorf("%s exists, and backups may depend on it: name another file", args[0])
			}
			key, err := backup.NewKey()
			if err == nil {
				err = a.keep(args[0], key)
			}
			if err != nil {
				return err
			}
			return a.printResult(nil, "keep a copy away from the servers: no backup can be read without it")
		},
	}
}

func (a *app) backupSetCommand() *cobra.Command {
	var b config.Backup
	cmd := &cobra.Command{
		Use: "set [REPOSITORY]", Short: "Say where and when backups are made", Args: between(0, 1),
		Long: `Opens a repository, or creates it: a /directory that all servers share,
sftp://user@host/directory or s3://bucket/prefix. What you leave out keeps its
value, but another repository needs its own credentials.`,
		Example: `  ten backup set /mnt/backups --key-file ~/backup.key --keep "7d 4w 12m"
  ten backup set --schedule @daily`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if b.To = strings.Join(args, ""); len(args) > 0 && !path.IsAbs(b.To) && !strings.ContainsAny(b.To, ":@") {
				return refused(cmd, &api.FieldError{Field: "REPOSITORY", Got: b.To, Want: "a full path on the servers, like /mnt/backups, or a URL"})
			}
			plan, err := b.Plan()
			if err != nil {
				return err
			}
			set, err := fetchWith(cmd.Context(), a, "opening the repository", waitTime, changeBackupPlan, plan)
			if err != nil {
				return err
			}
			defer a.noteBackups(cmd.Context(), set)
			return a.printResult(set, "backups go to %s; schedule %s, keep %s", set.To, set.Schedule, keepInWords(set.Keep))
		},
	}
	f := cmd.Flags()
	f.StringVar(&b.KeyFile, "key-file", "", "`file` with the repository's key, from 'ten backup key'")
	f.StringVar(&b.Schedule, "schedule", "", "cron `times` in UTC, or manual (default "+api.DefaultBackupSchedule+")")
	f.StringVar(&b.Keep, "keep", "", "`rule` for old backups (default "+api.DefaultBackupKeep+")")
	f.StringVar(&b.Endpoint, "endpoint", "", "S3: `URL` of the service")
	f.StringVar(&b.Region, "region", "", "S3: `name` of the region")
	f.StringVar(&b.AccessKeyFile, "access-key-file", "", "S3: `file` with the access key")
	f.StringVar(&b.SecretKeyFile, "secret-key-file", "", "S3: `file` with the secret key")
	f.StringVar(&b.HostKey, "host-key", "", "SFTP: the server's public `key` or fingerprint")
	f.StringVar(&b.PasswordFile, "password-file", "", "SFTP: `file` with the password")
	f.StringVar(&b.PrivateKeyFile, "private-key-file", "", "SFTP: `file` with the private key")
	return cmd
}

func keepInWords(rule string) string {
	keep, err := backup.ParseKeep(rule)
	if err != nil { // a newer server's rule
		return rule
	}
	return rule + " (" + keep.Words() + ")"
}

// noteBackups says what the repository holds. A mistyped place would otherwise look like the old one.
func (a *app) noteBackups(ctx context.Context, set *api.BackupPlan) {
	if a.json {
		return
	}
	if set.Status.Created {
		a.note("made a NEW, empty repository: if you expected backups there, check the path and the mount")
		return
	}
	switch all, err := fetchWith(ctx, a, "listing backups", waitTime, (*client.Client).Backups, ""); {
	case err != nil:
		a.tell("warning", err.Error())
	case len(all) == 0:
		a.note("the repository is empty: 'ten backup' makes the first backup now")
	default:
		a.note("the repository has %s, the oldest of %s", counted(len(all), "backup"), a.clockTime(all[0].Time))
	}
}

// changeBackupPlan keeps what p leaves out. A forgotten --keep must not remove old backups.
func changeBackupPlan(c *client.Client, ctx context.Context, p api.BackupPlan) (*api.BackupPlan, error) { //nolint:revive // the order of a method
	have, err := c.BackupPlan(client.Consistent(ctx))
	if code := api.CodeOf(err); err != nil && code != api.CodeNotFound && code != api.CodeConflict {
		return nil, err
	}
	if err != nil {
		return c.PutBackupPlan(ctx, &p, nil)
	}
	p.Schedule, p.Keep = cmp.Or(p.Schedule, have.Schedule), cmp.Or(p.Keep, have.Keep)
	if p.To == "" || path.Clean(p.To) == path.Clean(have.To) {
		p.To = have.To
		p.Endpoint, p.Region, p.HostKey = cmp.Or(p.Endpoint, have.Endpoint), cmp.Or(p.Region, have.Region), cmp.Or(p.HostKey, have.HostKey)
	}
	return c.PutBackupPlan(ctx, &p, nil)
}

func (a *app) backupStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the plan, and how the last backup went", Args: between(0, 0),
		Example: "  ten backup status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, err := fetch(cmd.Context(), a, "reading the plan", answerTime, (*client.Client).BackupPlan)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(p)
			}
			s, restoring := p.Status, ""
			if s.Restoring > 0 {
				restoring = counted(s.Restoring, "instance")
			}
			return a.printPairs(len("repository "), [][2]string{
				{"repository", p.To},
				{"schedule", p.Schedule},
				{"keep", keepInWords(p.Keep)},
				{"complete", a.clockTime(s.CompleteAt)},
				{"next", a.clockTime(s.NextAt)},
				{"restoring", restoring},
				{"stuck", strings.Join(refNames(s.Stuck), " ")},
				{"damaged", strings.Join(s.Damaged, ", ")},
				{"problem", s.Problem},
			})
		},
	}
}

func (a *app) backupListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls [SERVICE:ID]", Aliases: []string{"list"}, Short: "List all backups, or those of an instance", Args: between(0, 1),
		Example:           "  ten backup ls\n  ten backup ls notes:alice",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := fetchWith(cmd.Context(), a, "listing backups", waitTime, (*client.Client).Backups, strings.Join(args, ""))
			if err != nil {
				return err
			}
			none := "no backups; 'ten backup' makes one"
			if len(args) > 0 {
				none = "no backup has data of " + args[0] + "; 'ten storage ls' lists the instances and their backups"
			}
			if n := len(all); n > 0 && len(all[n-1].Missing) > 0 && !a.json {
				defer a.note("the newest backup lacks %s", cleanText(strings.Join(all[n-1].Missing, ", ")))
			}
			return printRows(a, all, none, func(all []*api.Backup) *table {
				t := &table{columns: []column{{title: "TIME"}, {title: "AGE", right: true}, {title: "DATA"}}}
				for _, b := range all {
					data := "incomplete"
					if len(args) > 0 {
						data = roughly(api.Size(b.Size))
					} else if b.Complete {
						data = "complete"
					}
					t.rows = append(t.rows, []string{a.clockTime(b.Time), ago(a.now().Sub(b.Time)), data})
				}
				return t
			})
		},
	}
}

func (a *app) backupOffCommand() *cobra.Command {
	return &cobra.Command{
		Use: "off", Short: "Make no more backups", Args: between(0, 0),
		Long:    `The cluster forgets the repository and its key. The backups in it stay.`,
		Example: "  ten backup off",
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := a.call(cmd.Context(), "ending backups", answerTime, func(ctx context.Context, c *client.Client) error {
				return c.DeleteBackupPlan(ctx, nil)
			})
			if err != nil {
				return err
			}
			return a.printResult(nil, "no more backups are made; those in the repository stay")
		},
	}
}
