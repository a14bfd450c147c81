package certificates

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/keypair"
	"github.com/tenement-fleet/tenement/internal/within"
)

// fileEvery is the time between two looks at the files. Reading them also notices the swapped links of
// certbot and Kubernetes.
const fileEvery = 2 * time.Second

// fileCertificate is the last usable content of a pair of files.
type fileCertificate struct {
	*served
	// problem says why the files' present content is not used.
	problem string
}

func (f *fileCertificate) describe() api.TLSCertificate {
	return api.TLSCertificate{Names: f.leaf.DNSNames, Issuer: issuerOf(f.leaf), NotAfter: f.leaf.NotAfter, Source: api.CertificateFile, Problem: f.problem}
}

func (k *Keeper) openFiles() error {
	files := []*fileCertificate{}
	k.files.Store(&files)
	if !k.cfg.Enabled {
		return nil
	}
	for i := range k.cfg.CertFiles {
		f, err := k.readFiles(i, nil)
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	return nil
}

// readFiles reads the i-th pair. An unchanged certificate keeps its staple.
func (k *Keeper) readFiles(i int, have *fileCertificate) (*fileCertificate, error) {
	c, err := keypair.Read(k.cfg.CertFiles, k.cfg.KeyFiles, i)
	if err != nil {
		return nil, err
	}
	if have != nil && slices.EqualFunc(have.plain.Certificate, c.Certificate, bytes.Equal) {
		return &fileCertificate{served: have.served}, nil
	}
	return &fileCertificate{served: &served{leaf: c.Leaf, plain: c}}, nil
}

// fileFor returns the first file's certificate that covers a host and has not ended, or nil.
func (k *Keeper) fileFor(host string, now time.Time) *served {
	for _, f := range *k.files.Load() {
		if f.valid(now) && covers(f.leaf, host) {
			return f.served
		}
	}
	return nil
}

func (k *Keeper) inFile(now time.Time) func(host string) bool {
	return func(host string) bool { return k.fileFor(host, now) != nil }
}

// watchFiles keeps serving the last usable pair, because the two files are not replaced at once.
func (k *Keeper) watchFiles(ctx context.Context) {
	warned := make([]int, len(k.cfg.CertFiles))
	for within.Pause(ctx, fileEvery) {
		files := slices.Clone(*k.files.Load())
		for i, have := range files {
			f, err := k.readFiles(i, have)
			if err != nil {
				f = &fileCertificate{have.served, err.Error()}
			}
			if f.served != have.served {
				warned[i] = 0
				k.cfg.Logger.Info("a certificate was read again", "file", k.cfg.CertFiles[i], "until", f.leaf.NotAfter)
			} else if err != nil && f.problem != have.problem {
				k.cfg.Logger.Warn("the former certificate stays in use", "error", err)
			}
			files[i] = f
		}
		k.files.Store(&files)
		for i, f := range files {
			if days := warningFor(f.leaf.NotAfter, k.cfg.Now()); days != 0 && days != warned[i] {
				err := within.Limit(ctx, leaderWait, func(ctx context.Context) error { return k.announce(k.asNode(ctx), f.describe()) })
				if err == nil || api.CodeOf(err) == api.CodeConflict { // an older server knows no such event
					warned[i] = days
				}
			}
		}
	}
}
