package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// count is what the kernel has counted below a directory.
type count struct {
	there  bool            // the directory
	used   api.Size        // on disk
	quota  api.Size        // as enforced
	method api.QuotaMethod // empty: nobody counts
}

// Usage tells what an instance has in its data directory: from counters where its quota is
// enforced, else by a walk.
func (s *Store) Usage(ctx context.Context, ref api.Ref) (api.Storage, error) {
	name := Name(ref)
	out := api.Storage{Service: ref.Service, ID: ref.ID, Path: filepath.Join(s.cfg.DataDir, name)}
	c, err := s.count(ctx, name)
	if err == nil && c.there && c.method == "" {
		c.used, err = s.walk(ctx, name)
	}
	if err != nil {
		return out, fmt.Errorf("measure storage of %s: %w", ref, err)
	}
	out.Used, out.Enforced = c.used, c.method
	return out, nil
}

func (s *Store) count(ctx context.Context, name string) (c count, err error) {
	err = s.locked(ctx, name, func() error {
		d, err := s.look(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer d.close()
		c.there = true
		if d.image != "" {
			return s.countImage(d, &c)
		}
		id, err := s.projects.of(d)
		if err != nil || id == 0 {
			return err
		}
		a, err := d.account(id)
		if err == nil && a.blocks > 0 { // else not everything may be counted
			c.used, c.quota, c.method = api.Size(a.space), api.Size(a.blocks)*quotaBlock, api.QuotaByProject
		}
		return err
	})
	return c, err
}

// countImage asks the file system in an image. For an image that has not been mounted since the
// machine was started it returns what the file takes.
func (s *Store) countImage(d *directory, c *count) (err error) {
	c.method = api.QuotaByImage
	if !d.mounted {
		fi, err := os.Stat(s.imagePath(d.image))
		if err != nil {
			return err
		}
		c.used = api.Size(fi.Sys().(*syscall.Stat_t).Blocks) * 512
		return nil
	}
	if c.quota, err = d.quota(); err != nil {
		return err
	}
	_, c.used, err = d.usage()
	return err
}

// walk adds up the sizes of the files below a directory, in which it stays whatever links
// the program has made. Holes and further names of a file don't count, as under a quota.
func (s *Store) walk(ctx context.Context, name string) (used api.Size, err error) {
	linked := map[[2]uint64]bool{}
	err = tree.Walk(s.root, name, func(e tree.Entry, err error) error {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case uncounted(err):
			return nil
		case err != nil:
			return err
		case e.Mode().IsRegular():
			st := e.Sys().(*syscall.Stat_t)
			inode := [2]uint64{st.Dev, st.Ino}
			if !linked[inode] {
				used += api.Size(min(st.Size, max(st.Blocks*512, imageBlock))) // a small file may lie in its inode
			}
			if st.Nlink > 1 {
				linked[inode] = true
			}
		}
		return nil
	})
	return used, err
}

// uncounted reports whether a walk that adds up sizes goes on without a directory: it has gone
// meanwhile, or it is so deep that one program could spoil the list of all.
func uncounted(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENAMETOOLONG)
}
