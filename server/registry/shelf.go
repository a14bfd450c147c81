package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/build"
)

// parcel is one package.
type parcel struct {
	version, os, arch string
	program           string      // id of the program in it; "" if the operator has made it
	path              string      // "" if only other servers have it
	info              fs.FileInfo // of the file when its hashes were read
	size              int64
	from              []string // the servers that have it, if this one lacks it
	sums
}

func (p *parcel) name() string { return PackageName(p.version, p.os, p.arch) }

// shelf holds the packages of a server: that of the running program, which is made at the first
// request, those that servers have made before, and those of the operator.
type shelf struct {
	cfg    Config
	stock  *stock
	making *semaphore.Weighted

	naming  *semaphore.Weighted
	called  string // the version of the running program's package, "" until it is known
	content [sha256.Size]byte

	looking *semaphore.Weighted
	given   map[string]*parcel // by name
	refused map[string]fs.FileInfo
	looked  time.Time
}

func newShelf(cfg Config) *shelf {
	return &shelf{
		cfg: cfg, stock: newStock(cfg), making: semaphore.NewWeighted(1), naming: semaphore.NewWeighted(1), looking: semaphore.NewWeighted(1),
		given: map[string]*parcel{}, refused: map[string]fs.FileInfo{},
	}
}

// announced returns the packages that Terraform may choose from, wherever in the cluster they
// are. It does not wait until they are made or fetched. It leaves out a version that another
// server may not know yet, unless there is no other version.
func (s *shelf) announced(ctx context.Context) ([]*parcel, error) {
	own, err := s.blank(ctx)
	if err != nil {
		return nil, err
	}
	known, err := s.stock.known(ctx)
	if err != nil {
		return nil, err
	}
	all, err := s.with(ctx, append([]*parcel{own}, known...))
	if err != nil {
		return nil, err
	}
	fixed := s.fixed()
	early := len(known) > 0 && !slices.ContainsFunc(known, func(p *parcel) bool { return p.name() == own.name() && s.told(p) })
	out := slices.DeleteFunc(slices.Clone(all), func(p *parcel) bool {
		return early && p.version == own.version || len(fixed) > 0 && !slices.Contains(fixed, p.version)
	})
	if len(out) == 0 {
		return all, nil
	}
	return out, nil
}

// told reports whether the other servers know of a package, or will by the next request.
func (s *shelf) told(p *parcel) bool {
	if s.cfg.Others == nil || p.info == nil {
		return true
	}
	age := s.cfg.Now().Sub(p.info.ModTime())
	return age < 0 || age > lookAgain // a negative age: the clock was put back
}

// all returns every package of this server, ordered by version, system and architecture. It
// fetches those of the given version that only other servers have. The first request has packages
// made or fetched. That goes on when the request ends, so that the next one finds them.
func (s *shelf) all(ctx context.Context, version string) ([]*parcel, error) {
	own, err := s.owned(ctx, false)
	if err != nil {
		return nil, err
	}
	ofVersion := func(p *parcel) bool { return p.version == version }
	fetchErr := s.stock.fetch(ctx, false, ofVersion)
	out, err := s.with(ctx, append([]*parcel{own}, s.stock.have()...))
	if fetchErr != nil && err == nil && !slices.ContainsFunc(out, ofVersion) {
		return nil, api.Errorf(api.CodeUnavailable, "only other servers have version %s, and none hands it over: %w", version, fetchErr)
	}
	return out, err
}

// with returns the given packages and those of the operator. Of packages with the same name it
// returns the first.
func (s *shelf) with(ctx context.Context, made []*parcel) ([]*parcel, error) {
	if err := s.looking.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.looking.Release(1)
	s.look()
	made = slices.AppendSeq(made, maps.Values(s.given))
	var out []*parcel
	seen := map[string]bool{}
	for _, p := range made {
		if name := p.name(); !seen[name] {
			seen[name] = true
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *parcel) int {
		if c := compareVersions(a.version, b.version); c != 0 {
			return c
		}
		return strings.Compare(a.name(), b.name())
	})
	return out, nil
}

// share fetches what other servers have made of the versions to keep, and removes the other
// versions.
func (s *shelf) share(ctx context.Context) error {
	own, err := s.blank(ctx)
	if err != nil {
		return err
	}
	keep := func() (map[string]bool, error) {
		known, err := s.stock.known(ctx)
		return worth(known, own.version), err
	}
	wanted, err := keep()
	if err != nil {
		return err
	}
	fetchErr := s.stock.fetch(ctx, true, func(p *parcel) bool { return wanted[p.stockName()] })
	if len(s.stock.have()) > 0 { // somebody gets the provider from this cluster
		if _, err := s.owned(ctx, true); err != nil {
			return errors.Join(fetchErr, err)
		}
	}
	for _, writing := range []*semaphore.Weighted{s.making, s.stock.fetching} {
		if err := writing.Acquire(ctx, 1); err != nil {
			return err
		}
		defer writing.Release(1)
	}
	if wanted, err = keep(); err == nil {
		s.stock.tidy(wanted)
	}
	return errors.Join(fetchErr, err)
}

// open opens a package.
func (s *shelf) open(p *parcel) (*os.File, error) {
	if p.program != "" {
		if err := s.stock.check(p); err != nil {
			return nil, err
		}
	}
	return p.open()
}

// namePattern matches the names of the operator's packages. Other files are not served.
var namePattern = regexp.MustCompile(`^` + ProviderName + `_(` + build.Semantic + `)_([a-z0-9]{1,20})_([a-z0-9]{1,20})\.zip$`)

const (
	// lookAgain is the time between two looks at the packages of the operator, or of other servers.
	lookAgain = time.Second
	maxGiven  = 200
)

// look reads the directory of the operator's packages.
func (s *shelf) look() {
	if age := s.cfg.Now().Sub(s.looked); age >= 0 && age < lookAgain {
		return
	}
	s.looked = s.cfg.Now()
	entries, err := os.ReadDir(s.cfg.Given)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Warn("the directory of the provider's packages can't be read", "error", err)
	}
	given, refused := map[string]*parcel{}, map[string]fs.FileInfo{}
	for _, e := range entries {
		m := namePattern.FindStringSubmatch(e.Name())
		info, err := e.Info()
		if m == nil || err != nil || !info.Mode().IsRegular() || len(given) == maxGiven {
			continue
		}
		if known := s.given[e.Name()]; known != nil && same(known.info, info) {
			given[e.Name()] = known
			continue
		}
		if before := s.refused[e.Name()]; before != nil && same(before, info) {
			refused[e.Name()] = before
			continue
		}
		p := &parcel{version: m[1], os: m[2], arch: m[3], path: filepath.Join(s.cfg.Given, e.Name())}
		if err := p.read(); err != nil {
			refused[e.Name()] = info
			s.cfg.Logger.Warn("a package of the provider is not served", "file", p.path, "error", err)
			continue
		}
		given[e.Name()] = p
	}
	s.given, s.refused = given, refused
}

// read reads the package's hashes.
func (p *parcel) read() error {
	f, info, err := openRegular(p.path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // was only read
	p.info = info
	p.sums, err = unpack(f, info.Size())
	return err
}

// open opens the package, unless its file has changed since read.
func (p *parcel) open() (*os.File, error) {
	f, info, err := openRegular(p.path)
	if err != nil {
		return nil, fmt.Errorf("open package: %w", err)
	}
	if !same(info, p.info) {
		_ = f.Close() // was not even read
		return nil, &api.Error{Code: api.CodeUnavailable, Message: "the package is being replaced", RetryAfter: api.Seconds(1)}
	}
	return f, nil
}

// openRegular opens a regular file, and no link.
func openRegular(path string) (*os.File, fs.FileInfo, error) {
	before, err := os.Lstat(path)
	if err != nil {
		return nil, nil, err
	}
	if !before.Mode().IsRegular() {
		return nil, nil, errors.New("it is no regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && !os.SameFile(before, info) {
		err = errors.New("it is being replaced")
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, info, nil
}

func same(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
