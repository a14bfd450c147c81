package api

import (
	"reflect"
	"strconv"
	"strings"
	"time"
)

// The defaults of a [BackupPlan].
const (
	DefaultBackupSchedule = "@hourly"
	DefaultBackupKeep     = "10 24h 7d 4w 12m"
)

// BackupManual is the schedule of a cluster that makes backups only on demand.
const BackupManual = "manual"

// BackupPlan says where and when a cluster makes backups. A cluster has at most one.
type BackupPlan struct {
	// To is the repository: /directory, sftp://user@host[:port]/directory or s3://bucket[/prefix].
	To       string `json:"to"`
	Endpoint string `json:"endpoint,omitempty"` // S3: the URL of the service
	Region   string `json:"region,omitempty"`   // S3
	HostKey  string `json:"host_key,omitempty"` // SFTP: the server's public key, or its fingerprint
	// Schedule is like that of a [Job], in UTC, or [BackupManual].
	Schedule string `json:"schedule,omitempty"`
	// Keep is like "7d 4w 12m": the last backup of each of 7 days, 4 weeks and 12 months. A bare
	// number keeps that many of the newest.
	Keep string `json:"keep,omitempty"`
	// Secrets are in no answer. A put without the key keeps the stored key. A put without credentials
	// keeps the stored ones, unless To or Endpoint change.
	Secrets BackupSecrets `json:"secrets,omitzero"`

	// The server writes the rest.
	Source   Source       `json:"source,omitempty"`
	Revision uint64       `json:"revision,omitempty"`
	Status   BackupStatus `json:"status,omitzero"`
}

// BackupSecrets open a repository.
type BackupSecrets struct {
	// Key encrypts the repository. It is an identity of age, "AGE-SECRET-KEY-1…".
	Key        string `json:"key,omitempty"`
	AccessKey  string `json:"access_key,omitempty"`  // S3
	SecretKey  string `json:"secret_key,omitempty"`  // S3
	Password   string `json:"password,omitempty"`    // SFTP
	PrivateKey string `json:"private_key,omitempty"` // SFTP
}

// BackupStatus says how the last backups went.
type BackupStatus struct {
	TriedAt time.Time `json:"tried_at,omitzero"`
	// CompleteAt is the time of the newest backup that has every instance and has passed its check.
	CompleteAt time.Time `json:"complete_at,omitzero"`
	// Problem says what went wrong at TriedAt.
	Problem string    `json:"problem,omitempty"`
	NextAt  time.Time `json:"next_at,omitzero"`
	// Restoring counts the instances that wait for their data from a backup.
	Restoring int `json:"restoring,omitempty"`
	// Stuck are those of them whose backup is damaged. They wait for another restore or a cancel.
	Stuck []Ref `json:"stuck,omitempty"`
	// Damaged names the instances and bundles in which a restore has found damage. The next backup
	// sends them again.
	Damaged []string `json:"damaged,omitempty"`
	// RestoredAt is when the last restore of everything began.
	RestoredAt time.Time `json:"restored_at,omitzero"`
	// CancelledAt is when a restore was last called off.
	CancelledAt time.Time `json:"cancelled_at,omitzero"`
	// Created is only in the answer to a put. It says that the put has made a new repository.
	Created bool `json:"created,omitempty"`
}

// Equal reports whether two plans are alike in every field.
func (p *BackupPlan) Equal(o *BackupPlan) bool { return reflect.DeepEqual(p, o) }

// SetDefaults fills every unset field with its default.
func (p *BackupPlan) SetDefaults() {
	setDefault(&p.Schedule, DefaultBackupSchedule)
	setDefault(&p.Keep, DefaultBackupKeep)
	setDefault(&p.Source, SourceAPI)
}

// Validate checks a plan after SetDefaults. The server also checks the schedule and the repository.
func (p *BackupPlan) Validate() error {
	var c fieldChecks
	scheme, _, isURL := strings.Cut(strings.ToLower(p.To), "://")
	known, shown := isURL && (scheme == "file" || scheme == "sftp" || scheme == "s3"), p.To
	if strings.ContainsAny(p.To, "@?#") { // it may hold a password
		shown = "(hidden)"
	}
	check(&c, known || strings.HasPrefix(p.To, "/"), "to", shown, "/directory, sftp://user@host/directory or s3://bucket/prefix")
	check(&c, validKeep(p.Keep), "keep", p.Keep, WantBackupKeep)
	return c.err()
}

// WantBackupKeep describes a valid Keep in an error.
const WantBackupKeep = `a count of the newest backups, and counts of hours, days, weeks, months or years, like "10 24h 7d 4w 12m 2y"`

func validKeep(rule string) bool {
	words := strings.Fields(rule)
	for _, word := range words {
		digits := strings.TrimRight(word, "hdwmy")
		if n, err := strconv.ParseUint(digits, 10, 16); err != nil || n < 1 || n > 9999 || len(word) > len(digits)+1 {
			return false
		}
	}
	return len(words) > 0
}

// Backup is the state and the instances' data at one time, outside the servers.
type Backup struct {
	Time time.Time `json:"time"`
	// Complete says that it has the data that every instance had then.
	Complete bool `json:"complete"`
	// Size is the bytes of data. A list has it only if the list is about one instance.
	Size int64 `json:"size,omitempty"`
	// Missing names the instances and bundles that it lacks. A list has them only for the newest backup.
	Missing []string `json:"missing,omitempty"`

	// Only the answer about a new backup has the rest.
	Instances int    `json:"instances,omitempty"` // with data
	Sent      int64  `json:"sent,omitempty"`      // bytes of data
	Checked   []Ref  `json:"checked,omitempty"`   // restored as a test
	Problem   string `json:"problem,omitempty"`
}

// BackupRequest is the body of POST /api/backups.
type BackupRequest struct {
	// TakeOver allows a backup to a repository whose newest backup is of another cluster. This
	// cluster must have restored everything from it, unless WithoutRestore is set.
	TakeOver       bool `json:"take_over,omitempty"`
	WithoutRestore bool `json:"without_restore,omitempty"`
}

// RestoreRequest is the body of POST /api/restore.
type RestoreRequest struct {
	// Instance gets its data back. Null restores the state and the data of all instances.
	Instance *Ref `json:"instance,omitempty"`
	// At selects the newest backup that is not later. The default is the newest of all.
	At time.Time `json:"at,omitzero"`
	// Force allows the restore of everything into a cluster that has instances.
	Force  bool `json:"force,omitempty"`
	DryRun bool `json:"dry_run,omitempty"`
	// Cancel calls off the restore that Instance waits for, or all for null. It needs no repository.
	Cancel bool `json:"cancel,omitempty"`
}

// RestoreResult describes a restore that has begun. An instance has its data once [BackupPicture]
// of its DataNode is false.
type RestoreResult struct {
	Time      time.Time `json:"time,omitzero"` // of the backup
	Instances int       `json:"instances"`     // that get data, or whose restore is called off
	Size      int64     `json:"size"`
	// Older get data from an earlier backup, because this one lacks them.
	Older []Ref `json:"older,omitempty"`
	// Lacking had data that no backup has. They are stopped, unless this cluster has data of theirs.
	// After a cancel they are the instances that are stopped, because they have no data here.
	Lacking []Ref `json:"lacking,omitempty"`
	// Foreign says that another cluster made the backup; see [BackupRequest].
	Foreign bool `json:"foreign,omitempty"`
	// Shrunk have less than half the data that they had in an earlier backup. Only a dry run looks for them.
	Shrunk []ShrunkBackup `json:"shrunk,omitempty"`
}

// ShrunkBackup compares an instance's data in the chosen backup with those in an earlier one.
type ShrunkBackup struct {
	Instance    string    `json:"instance"`
	Size        int64     `json:"size"`
	EarlierAt   time.Time `json:"earlier_at"`
	EarlierSize int64     `json:"earlier_size"`
}

// DataInBackup starts the DataNode of an instance that gets its data from a backup. The digest of a
// picture follows, then "@" and the node that has the instance's present data, if one has.
const DataInBackup = "backup:"

// BackupPicture returns the digest in a DataNode that starts with [DataInBackup].
func BackupPicture(dataNode string) (digest string, ok bool) {
	rest, ok := strings.CutPrefix(dataNode, DataInBackup)
	digest, _, _ = strings.Cut(rest, "@")
	return digest, ok
}
