package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/build"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// blank describes the package of the running program, which need not be made yet.
func (s *shelf) blank(ctx context.Context) (*parcel, error) {
	if err := s.naming.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.naming.Release(1)
	if s.called == "" {
		if err := s.name(ctx); err != nil {
			return nil, fmt.Errorf("read the provider's program: %w", err)
		}
	}
	return &parcel{
		version: s.called, os: runtime.GOOS, arch: runtime.GOARCH, program: programID(s.content),
		sums: sums{h1: h1Of(s.called, runtime.GOOS, s.content)},
	}, nil
}

// name finds the version of the running program's package.
func (s *shelf) name(ctx context.Context) error {
	program, err := os.Open(s.cfg.Program)
	if err != nil {
		return err
	}
	defer program.Close() //nolint:errcheck // was only read
	content := sha256.New()
	if _, err := io.Copy(content, program); err != nil {
		return err
	}
	known, err := s.stock.known(ctx)
	if err != nil {
		return err
	}
	s.content = sum(content)
	s.called = s.freeVersion(known, programID(s.content))
	return nil
}

// freeVersion returns the version under which a program is offered. Lock files have the hashes of
// a version, so its bytes must never change. Builds of the same minute share a version: the
// second one gets the next version. A release that is built again gets no new version: the first
// build stays on offer.
func (s *shelf) freeVersion(known []*parcel, program string) string {
	here := func(p *parcel) bool { return p.os == runtime.GOOS && p.arch == runtime.GOARCH }
	for _, p := range known {
		if here(p) && p.program == program {
			return p.version
		}
	}
	version := s.cfg.Version
	taken := func(p *parcel) bool { return here(p) && p.version == version }
	for slices.ContainsFunc(known, taken) || slices.Contains(s.fixed(), version) {
		next := build.Next(version)
		if next == "" {
			break
		}
		version = next
	}
	return version
}

// fixed returns the versions of servers that hand out only their own.
func (s *shelf) fixed() []string {
	if s.cfg.Others == nil {
		return nil
	}
	return s.cfg.Others.Fixed()
}

// owned returns the package of the running version, and makes it if need be. The end of ctx ends
// the wait for it. It ends the making only if end is true.
func (s *shelf) owned(ctx context.Context, end bool) (*parcel, error) {
	blank, err := s.blank(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.making.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.making.Release(1)
	for _, p := range s.stock.have() {
		if p.name() == blank.name() && s.stock.check(p) == nil {
			return p, nil
		}
	}
	if !end {
		ctx = context.WithoutCancel(ctx)
	}
	own, err := s.pack(ctx, blank)
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return nil, api.Errorf(api.CodeDiskFull, "make the provider's package: no space is left in %s: free some, and ask again", s.cfg.Dir)
	case err != nil:
		return nil, fmt.Errorf("make the provider's package: %w", err)
	default:
		return own, nil
	}
}

// untilDone is a reader that ends with a context.
type untilDone struct {
	ctx context.Context
	io.Reader
}

// Read implements io.Reader.
func (r untilDone) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}

// pack makes the package of the running program.
func (s *shelf) pack(ctx context.Context, own *parcel) (*parcel, error) {
	program, err := os.Open(s.cfg.Program)
	if err != nil {
		return nil, err
	}
	defer program.Close() //nolint:errcheck // was only read
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	next := filepath.Join(s.cfg.Dir, "new") // the package's name has its checksum
	err = durable.Write(next, 0o600, func(w io.Writer) error {
		made, err := pack(w, untilDone{ctx, program}, own.version, own.os)
		if err == nil && made.h1 != own.h1 {
			err = errors.New("the program changed while it was read")
		}
		own.sums = made
		return err
	})
	if err != nil {
		return nil, err
	}
	own.path = filepath.Join(s.cfg.Dir, own.stockName())
	if err := durable.Rename(next, own.path); err != nil {
		return nil, err
	}
	if own.info, err = os.Stat(own.path); err != nil {
		return nil, err
	}
	own.size = own.info.Size()
	s.cfg.Logger.Info("made the package of the Terraform provider", "version", own.version, "size", own.size, "file", own.path)
	return own, nil
}
