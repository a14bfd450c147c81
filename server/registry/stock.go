package registry

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/build"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// A lock file of Terraform names one version and its hashes. So the packages that servers have
// made stay when the program is replaced, and each server keeps copies of the others' packages.
const (
	// maxVersions and maxStock bound what is kept: the newest versions.
	maxVersions = 15
	maxStock    = 512 << 20
	// askWait bounds the wait for what other servers have.
	askWait = 2 * time.Second
	// fetchWait bounds the transfer of one package.
	fetchWait = 2 * time.Minute
)

// Others are the other servers of the cluster.
type Others interface {
	// Stock returns what the others have, as [Registry.Stock] lists it, by server. Whoever does
	// not answer before the end of ctx has nothing.
	Stock(ctx context.Context) map[string][]Stocked
	// Fetch writes one of them.
	Fetch(ctx context.Context, server, file string, w io.Writer) error
	// Fixed returns the versions of servers that know no other than their own.
	Fixed() []string
}

// Stocked is a package that a server has made, as servers tell each other.
type Stocked struct {
	File string `json:"file"`
	Size int64  `json:"size"`
}

// stock is the directory of the packages that servers have made. The name of a file has the
// version, platform and hashes of its package.
type stock struct {
	cfg Config

	mu      sync.Mutex
	checked map[string]fs.FileInfo // by path: the files whose hash matches their name

	asking *semaphore.Weighted
	asked  time.Time
	offers []*parcel // the packages of the other servers at that time

	fetching *semaphore.Weighted
}

func newStock(cfg Config) *stock {
	return &stock{cfg: cfg, checked: map[string]fs.FileInfo{}, asking: semaphore.NewWeighted(1), fetching: semaphore.NewWeighted(1)}
}

var (
	stockPattern = regexp.MustCompile(`^(` + build.Semantic + `)_([a-z0-9]{1,20})_([a-z0-9]{1,20})_([0-9a-f]{32})_([0-9a-f]{64})_([0-9a-f]{64})\.zip$`)
	// firstPattern matches the names that older servers have given to files: without platform and
	// program.
	firstPattern = regexp.MustCompile(`^(` + build.Semantic + `)_([0-9a-f]{64})_([0-9a-f]{64})\.zip$`)
)

// programID names a program in the name of its package's file.
func programID(content [sha256.Size]byte) string { return hex.EncodeToString(content[:16]) }

// stockName returns the name of the file that holds a package.
func (p *parcel) stockName() string {
	content, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(p.h1, "h1:")) // it was made here, or by parseStock
	return fmt.Sprintf("%s_%s_%s_%s_%x_%x.zip", p.version, p.os, p.arch, p.program, content, p.archive)
}

func parseStock(file string) (*parcel, bool) {
	hash := func(text string) (out [sha256.Size]byte) {
		_, _ = hex.Decode(out[:], []byte(text)) // the patterns let nothing else through
		return out
	}
	if m := stockPattern.FindStringSubmatch(file); m != nil {
		content := hash(m[5])
		return &parcel{version: m[1], os: m[2], arch: m[3], program: m[4], sums: sums{
			archive: hash(m[6]), h1: "h1:" + base64.StdEncoding.EncodeToString(content[:]),
		}}, true
	}
	if m := firstPattern.FindStringSubmatch(file); m != nil {
		content := hash(m[2])
		return &parcel{version: m[1], os: runtime.GOOS, arch: runtime.GOARCH, program: programID(content), sums: sums{
			archive: hash(m[3]), h1: h1(map[string][sha256.Size]byte{programName(m[1], runtime.GOOS): content}),
		}}, true
	}
	return nil, false
}

// have returns the packages that are here, the newest first.
func (s *stock) have() []*parcel {
	entries, _ := os.ReadDir(s.cfg.Dir) // it may not be there yet
	var out []*parcel
	for _, e := range entries {
		p, ok := parseStock(e.Name())
		info, err := e.Info()
		if !ok || err != nil || !info.Mode().IsRegular() {
			continue
		}
		p.path, p.info, p.size = filepath.Join(s.cfg.Dir, e.Name()), info, info.Size()
		out = append(out, p)
	}
	newestFirst(out)
	return out
}

func newestFirst(all []*parcel) {
	slices.SortFunc(all, func(a, b *parcel) int {
		if c := compareVersions(b.version, a.version); c != 0 {
			return c
		}
		return strings.Compare(a.stockName(), b.stockName())
	})
}

// known returns the packages that are here, and then those that only others have.
func (s *stock) known(ctx context.Context) ([]*parcel, error) {
	offers, err := s.others(ctx)
	if err != nil {
		return nil, err
	}
	out := s.have()
	for _, o := range offers {
		if !slices.ContainsFunc(out, func(p *parcel) bool { return p.name() == o.name() }) {
			out = append(out, o)
		}
	}
	return out, nil
}

// others returns the packages of the other servers, which it asks again after lookAgain.
func (s *stock) others(ctx context.Context) ([]*parcel, error) {
	if s.cfg.Others == nil {
		return nil, nil
	}
	if err := s.asking.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.asking.Release(1)
	if age := s.cfg.Now().Sub(s.asked); age >= 0 && age < lookAgain {
		return s.offers, nil
	}
	asking, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	answers := s.cfg.Others.Stock(asking)
	if err := ctx.Err(); err != nil {
		return nil, err // some answers are missing
	}
	found := map[string]*parcel{}
	for server, files := range answers {
		for _, f := range files {
			p, ok := parseStock(f.File)
			if !ok {
				continue
			}
			if found[f.File] == nil {
				p.size, found[f.File] = f.Size, p
			}
			found[f.File].from = append(found[f.File].from, server)
		}
	}
	s.offers = slices.Collect(maps.Values(found))
	newestFirst(s.offers)
	s.asked = s.cfg.Now()
	return s.offers, nil
}

// fetch copies the wanted packages that only other servers have. The end of ctx ends the wait for
// them. It ends the transfer only if end is true.
func (s *stock) fetch(ctx context.Context, end bool, wanted func(*parcel) bool) error {
	known, err := s.known(ctx)
	if err != nil {
		return err
	}
	known = slices.DeleteFunc(known, func(p *parcel) bool { return p.path != "" || !wanted(p) })
	if len(known) == 0 {
		return nil
	}
	if err := s.fetching.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.fetching.Release(1)
	if !end {
		ctx = context.WithoutCancel(ctx)
	}
	here := s.have()
	var errs []error
	for _, p := range known {
		if !slices.ContainsFunc(here, func(h *parcel) bool { return h.name() == p.name() }) { // nobody was faster
			errs = append(errs, s.fetchOne(ctx, p))
		}
	}
	return errors.Join(errs...)
}

// fetchOne copies a package from one of the servers that have it.
func (s *stock) fetchOne(ctx context.Context, p *parcel) error {
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return err
	}
	var errs []error
	for _, server := range p.from {
		err := durable.Write(filepath.Join(s.cfg.Dir, p.stockName()), 0o600, func(w io.Writer) error {
			ctx, cancel := context.WithTimeout(ctx, fetchWait)
			defer cancel()
			content := sha256.New()
			if err := s.cfg.Others.Fetch(ctx, server, p.stockName(), io.MultiWriter(w, content)); err != nil {
				return err
			}
			if sum(content) != p.archive {
				return errors.New("what came is something else")
			}
			return nil
		})
		if err == nil {
			s.cfg.Logger.Info("took over a package of the Terraform provider", "version", p.version, "platform", p.os+"_"+p.arch, "from", server)
			return nil
		}
		errs = append(errs, fmt.Errorf("fetch %s from server %s: %w", p.name(), server, err))
	}
	return errors.Join(errs...)
}

// worth returns the file names of the packages to keep: those of the running version, and of the
// others the newest within the bounds.
func worth(all []*parcel, runs string) map[string]bool {
	all = slices.Clone(all)
	newestFirst(all)
	ofRunning := func(p *parcel) bool { return p.version == runs }
	out, versions, total := map[string]bool{}, map[string]bool{runs: true}, int64(0)
	for _, p := range all {
		if ofRunning(p) {
			out[p.stockName()] = true
			total += p.size
		}
	}
	for _, p := range slices.DeleteFunc(all, ofRunning) {
		versions[p.version] = true
		if total += p.size; len(versions) > maxVersions || total > maxStock {
			break
		}
		out[p.stockName()] = true
	}
	return out
}

// tidy removes the packages that are not to be kept, and files that are half written.
func (s *stock) tidy(keep map[string]bool) {
	entries, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, e := range entries {
		if p, ok := parseStock(e.Name()); !ok || !keep[p.stockName()] {
			err = errors.Join(err, os.Remove(filepath.Join(s.cfg.Dir, e.Name())))
		}
	}
	if err != nil {
		s.cfg.Logger.Warn("old packages of the provider are still there", "directory", s.cfg.Dir, "error", err)
	}
}

// check compares the file of a package with the hash in its name. It removes a damaged file and
// returns an error.
func (s *stock) check(p *parcel) error {
	s.mu.Lock()
	before := s.checked[p.path]
	s.mu.Unlock()
	if before != nil && same(before, p.info) {
		return nil
	}
	f, err := os.Open(p.path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // was only read
	content := sha256.New()
	if _, err := io.Copy(content, f); err != nil {
		return err
	}
	if sum(content) != p.archive {
		s.cfg.Logger.Warn("a package of the provider was damaged, and is removed", "file", p.path)
		return errors.Join(&api.Error{Code: api.CodeUnavailable, Message: "the package was damaged", RetryAfter: api.Seconds(1)}, os.Remove(p.path))
	}
	s.mu.Lock()
	s.checked[p.path] = p.info
	s.mu.Unlock()
	return nil
}
