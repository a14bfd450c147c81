package moves

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

var (
	errSmall = errors.New("the data are too small for a copy ahead")
	errQuota = errors.New("the data exceed their quota")
)

// copyAhead is a directory that holds exactly one picture.
type copyAhead struct {
	key
	name    string // relative to DataDir
	service *api.Service
	picture *replica.Picture
	spool   spool
}

func (c *Copier) path(one *copyAhead) string { return filepath.Join(c.cfg.DataDir, one.name) }

func (c *Copier) discard(one *copyAhead) {
	one.spool.close()
	c.remove(one.name)
}

func (c *Copier) remove(name string) {
	if err := c.cfg.Storage.Remove(name); err != nil {
		c.cfg.Logger.Warn("a copy for a move was not removed", "path", name, "error", err)
	}
}

// Ahead copies an instance's data from the node on which it runs, until few changes are left. It
// reports false for small data. CodeDiskFull means that this node has no room for them.
func (c *Copier) Ahead(ctx context.Context, ref api.Ref, svc *api.Service, from string) (bool, error) {
	one := &copyAhead{key: key{ref, from}, name: scratchPrefix + rand.Text(), service: svc}
	one.spool = spool{path: c.path(one) + ".chunks", room: c.cfg.Room}
	if old := c.copies.take(one.key); old != nil {
		c.discard(old)
	}
	var err error
	for round := 0; round < maxRounds && err == nil; round++ {
		before := one.spool.size
		if err = c.update(ctx, one, false); err == nil {
			err = errors.Join(syncDisk(c.path(one)), syncDisk(c.cfg.DataDir)) // or the sync after the stop would write it all
		}
		if round > 0 && one.spool.size-before < int64(small) {
			break
		}
	}
	if err == nil {
		c.copies.put(one.key, one, keepUnused)
		return true, nil
	}
	if c.discard(one); errors.Is(err, errSmall) {
		return false, nil
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) { // Room fails before the disk is full
		err = errQuota
	}
	return false, fmt.Errorf("copy data of %s ahead: %w", ref, err)
}

// Finish completes a copy ahead and puts it in the place of the empty directory dir. If it reports
// false, dir is still empty and the caller fetches everything. After an error the caller tries again.
func (c *Copier) Finish(ctx context.Context, ref api.Ref, from, dir string) (bool, error) {
	one := c.copies.take(key{ref, from})
	if one == nil {
		return false, nil
	}
	before := one.spool.size
	err := c.update(ctx, one, true)
	if api.CodeOf(err) == api.CodeConflict { // the program has not ended yet, and nothing was sent
		c.copies.put(one.key, one, keepUnused)
		return false, err
	}
	if err == nil {
		err = c.handOver(one, dir)
	}
	if err != nil {
		c.cfg.Logger.Warn("the copy ahead is of no use: all data are fetched", "instance", ref, "error", err)
		c.discard(one)
		return false, nil
	}
	c.cfg.Logger.Info("data fetched", "instance", ref, "bytes_ahead", before, "bytes_after_stop", one.spool.size-before)
	c.used.put(one.key, one, keepSpool)
	return true, nil
}

// handOver replaces the empty directory dir by the copy. The agent syncs and takes over dir, but not
// the inside of an image.
func (c *Copier) handOver(one *copyAhead, dir string) error {
	name, err := filepath.Rel(c.cfg.DataDir, dir)
	if err != nil {
		return err
	}
	// The owner is a user of the other node.
	if err := errors.Join(os.Lchown(c.path(one), os.Geteuid(), os.Getegid()), syncDisk(c.path(one))); err != nil {
		return err
	}
	if err := os.Remove(dir); err != nil {
		return err
	}
	if err := c.cfg.Storage.Rename(one.name, name); err != nil {
		return errors.Join(err, os.Mkdir(dir, 0o700))
	}
	return nil
}

// syncDisk writes out the file system that a directory is on.
func syncDisk(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

// update fetches the changes since the last round, and patches the copy.
func (c *Copier) update(ctx context.Context, one *copyAhead, final bool) error {
	q := peering.ChangesQuery{Ref: one.ref, Final: final}
	if one.picture != nil {
		q.Since = one.picture.ID
	}
	stream, err := c.cfg.Fetch(ctx, one.peer, q)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // only read
	id, err := one.spool.fill(stream)
	if err != nil {
		return fmt.Errorf("receive changes: %w", err)
	}
	if id == (chunks.ID{}) {
		return errSmall
	}
	if id == q.Since {
		return nil
	}
	earlier := one.picture
	if earlier == nil { // or the start would copy everything into the image of its quota
		if err := c.cfg.Storage.PrepareAs(ctx, one.name, one.service); err != nil {
			return err
		}
	}
	if one.picture, err = replica.Open(ctx, id, &one.spool); err != nil {
		return err
	}
	root, err := os.OpenRoot(c.path(one))
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // the caller syncs what is in it
	return replica.Restore(ctx, one.picture, &one.spool, root, replica.RestoreOptions{Earlier: earlier, Room: c.cfg.Room, Limit: c.limitOf(q)})
}
