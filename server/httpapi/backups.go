package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Backups is the cluster's backups. No result holds a secret.
type Backups interface {
	Plan() (*api.BackupPlan, error)
	PutPlan(ctx context.Context, p api.BackupPlan, ifMatch *uint64) (*api.BackupPlan, error)
	DeletePlan(ctx context.Context, ifMatch *uint64) error
	// List returns the backups of an instance, or all for nil.
	List(ctx context.Context, of *api.Ref) ([]api.Backup, error)
	Backup(ctx context.Context, req api.BackupRequest) (*api.Backup, error)
	Restore(ctx context.Context, req api.RestoreRequest) (*api.RestoreResult, error)
}

func backupTable() []endpoint {
	fresh := param{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"}
	of := param{name: "instance", about: "service:id; only the backups that have data of this instance"}
	rows := []endpoint{
		{"GET", "/api/backup", admin, "getBackupPlan", "Where and when backups are made, and how the last ones went", []param{fresh}, read((*Server).getBackupPlan)},
		{"PUT", "/api/backup", admin, "putBackupPlan", "Set the plan of backups; creates the repository if there is none", createParams(), write((*Server).putBackupPlan)},
		{"DELETE", "/api/backup", admin, "deleteBackupPlan", "Make no more backups; the repository stays", matchParam(), act((*Server).deleteBackupPlan)},
		{"GET", "/api/backups", admin, "listBackups", "The backups in the repository, oldest first", []param{fresh, of}, read((*Server).listBackups)},
		{"POST", "/api/backups", admin, "createBackup", "Make a backup now; answers once it is written and checked", nil, created(optional(write((*Server).createBackup)))},
		{"POST", "/api/restore", admin, "restoreBackup", "Begin to restore one instance's data, or everything", nil, accepted(write((*Server).restoreBackup))},
	}
	return withPart(rows, func(c *Config) bool { return c.Backups != nil }, "this server makes no backups")
}

// withPart makes rows depend on an optional part of the Config, which reads the state by itself.
func withPart(rows []endpoint, has func(*Config) bool, lacking string) []endpoint {
	for i, row := range rows {
		rows[i].run = func(s *Server, c *call) (any, error) {
			if !has(&s.cfg) {
				return none{}, api.Errorf(api.CodeConflict, "%s", lacking)
			}
			if err := s.chooseView(c); err != nil {
				return none{}, err
			}
			return row.run(s, c)
		}
	}
	return rows
}

func (s *Server) getBackupPlan(*call) (*api.BackupPlan, error) { return s.cfg.Backups.Plan() }

func (s *Server) planMatch(c *call) (*uint64, error) {
	var revision uint64
	if p, err := s.cfg.Backups.Plan(); err == nil {
		revision = p.Revision
	}
	return sealedMatch(c, revision)
}

// sealedMatch returns the revision that a change of a sealed value requires. The value's keeper
// compares it with the newest state; have is only what this node knows, or 0.
func sealedMatch(c *call, have uint64) (*uint64, error) {
	if revision, wildcard, _ := parseETag(c.args.text(ifMatchHeader)); revision != 0 && !wildcard {
		return c.args.ifMatch(revision, true)
	}
	return c.args.ifMatch(have, have != 0)
}

func (s *Server) putBackupPlan(c *call, p *api.BackupPlan) (*api.BackupPlan, error) {
	match, err := s.planMatch(c)
	if err != nil {
		return nil, err
	}
	p.Source = api.SourceAPI
	return s.cfg.Backups.PutPlan(c.ctx, *p, match)
}

func (s *Server) deleteBackupPlan(c *call) error {
	match, err := s.planMatch(c)
	if err != nil {
		return err
	}
	return s.cfg.Backups.DeletePlan(c.ctx, match)
}

func (s *Server) listBackups(c *call) ([]api.Backup, error) {
	if !c.args.has("instance") {
		return s.cfg.Backups.List(c.ctx, nil)
	}
	ref, err := api.ParseRef(c.args.text("instance"))
	if err != nil {
		return nil, err
	}
	return s.cfg.Backups.List(c.ctx, &ref)
}

func (s *Server) createBackup(c *call, req *api.BackupRequest) (*api.Backup, error) {
	return s.cfg.Backups.Backup(c.ctx, *req)
}

func (s *Server) restoreBackup(c *call, req *api.RestoreRequest) (*api.RestoreResult, error) {
	c.object, c.details = "the whole state", []any{"at", req.At, "dry_run", req.DryRun}
	if req.Instance != nil {
		c.object = req.Instance.String()
	}
	return s.cfg.Backups.Restore(c.ctx, *req)
}
