package config

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// Backup is [backup]: an [api.BackupPlan] whose secrets are in files.
type Backup struct {
	To             string `json:"to"`
	Schedule       string `json:"schedule,omitempty"`
	Keep           string `json:"keep,omitempty"`
	Endpoint       string `json:"endpoint,omitempty"`
	Region         string `json:"region,omitempty"`
	HostKey        string `json:"host_key,omitempty"`
	KeyFile        string `json:"key_file,omitempty"`
	AccessKeyFile  string `json:"access_key_file,omitempty"`
	SecretKeyFile  string `json:"secret_key_file,omitempty"`
	PasswordFile   string `json:"password_file,omitempty"`
	PrivateKeyFile string `json:"private_key_file,omitempty"`
}

var backupKeys = []key[Backup]{
	text("to", "the repository: `/directory`, `sftp://user@host/directory` or `s3://bucket/prefix`", func(b *Backup) *string { return &b.To }),
	text("key_file", "file with the repository's key, from `ten backup key`", func(b *Backup) *string { return &b.KeyFile }),
	text("schedule", "as for a job, in UTC, or `manual`; default `"+api.DefaultBackupSchedule+"`", func(b *Backup) *string { return &b.Schedule }),
	text("keep", "which backups stay; default `"+api.DefaultBackupKeep+"`", func(b *Backup) *string { return &b.Keep }),
	text("endpoint", "S3: URL of the service", func(b *Backup) *string { return &b.Endpoint }),
	text("region", "S3: the region", func(b *Backup) *string { return &b.Region }),
	text("access_key_file", "S3: file with the access key", func(b *Backup) *string { return &b.AccessKeyFile }),
	text("secret_key_file", "S3: file with the secret key", func(b *Backup) *string { return &b.SecretKeyFile }),
	text("host_key", "SFTP: the server's public key or fingerprint", func(b *Backup) *string { return &b.HostKey }),
	text("password_file", "SFTP: file with the password", func(b *Backup) *string { return &b.PasswordFile }),
	text("private_key_file", "SFTP: file with the private key", func(b *Backup) *string { return &b.PrivateKeyFile }),
}

func (b *Backup) files() []*string {
	return []*string{&b.KeyFile, &b.AccessKeyFile, &b.SecretKeyFile, &b.PasswordFile, &b.PrivateKeyFile}
}

// SecretFiles returns the files that programs must not see.
func (b *Backup) SecretFiles() (names []string) {
	for _, name := range b.files() {
		if *name != "" {
			names = append(names, *name)
		}
	}
	return names
}

// Plan reads the files.
func (b *Backup) Plan() (api.BackupPlan, error) {
	p := api.BackupPlan{To: b.To, Schedule: b.Schedule, Keep: b.Keep, Endpoint: b.Endpoint, Region: b.Region, HostKey: b.HostKey}
	s := &p.Secrets
	secrets := []*string{&s.Key, &s.AccessKey, &s.SecretKey, &s.Password, &s.PrivateKey} // in the order of files
	kinds := []string{"key", "access key", "secret key", "password", "private key"}
	for i, name := range b.files() {
		if *name == "" {
			continue
		}
		content, err := os.ReadFile(*name)
		if e, ok := errors.AsType[*os.PathError](err); ok { // its path may be the secret itself, given by mistake
			err = e.Err
		}
		if err != nil {
			return api.BackupPlan{}, fmt.Errorf("read the file with the %s for backups: %w", kinds[i], err)
		}
		if *secrets[i] = strings.TrimRight(typed.Decode(content), "\r\n"); *secrets[i] == "" {
			return api.BackupPlan{}, fmt.Errorf("read a secret for backups: %s is empty", *name)
		}
	}
	return p, nil
}

func (l *loader) readBackup() {
	if l.doc.root["backup"] == nil {
		return
	}
	path, b := []string{"backup"}, &l.cfg.Backup
	readTable(l, path, "", l.asTable(path, l.doc.root["backup"]), backupKeys, b, func(string) {})
	if l.pushed {
		l.notes = append(l.notes, "[backup] counts only in a server's own file: 'ten backup set' names a repository")
	}
	for _, name := range b.files() {
		if *name != "" {
			*name = l.abs(l.dir, *name)
		}
	}
	p := api.BackupPlan{To: b.To, Keep: b.Keep}
	p.SetDefaults()
	for _, f := range api.FieldsOf(p.Validate()) {
		l.add([]string{"backup", f.Field}, quoted(f.Got), f.Want, "")
	}
	if b.KeyFile == "" {
		l.add(path, "no key_file", "the file with the repository's key", "'ten backup key FILE' makes one")
	}
}
