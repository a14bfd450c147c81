package storage

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// The kernel's interface for project quotas, which ext4 and xfs share.
const (
	getAttributes = 0x801c581f // FS_IOC_FSGETXATTR
	setAttributes = 0x401c5820 // FS_IOC_FSSETXATTR
	inheritFlag   = 0x200      // FS_XFLAG_PROJINHERIT

	getQuota, setQuota = 0x800007, 0x800008 // Q_GETQUOTA, Q_SETQUOTA
	getState           = 0x5808             // Q_XGETQSTATV
	ofProjects         = 2                  // PRJQUOTA
	projectsEnforced   = 1 << 5             // FS_QUOTA_PDQ_ENFD

	quotaBlock  = 1 << 10 // what limits are counted in
	limitsValid = 1 | 4   // QIF_BLIMITS | QIF_ILIMITS
)

// attributes is struct fsxattr.
type attributes struct {
	flags, _, _, project, _ uint32
	_                       [8]byte
}

// account is struct if_dqblk: what a project may have, and has.
type account struct {
	blocks, _ uint64 // in quotaBlocks
	space     uint64 // in use, bytes
	files, _  uint64
	inUse     uint64 // files
	_         [2]uint64
	valid     uint32
	_         uint32
}

// bytesPerFile is the quota that entitles to one file: many empty ones fill a disk, too.
const bytesPerFile = 8 << 10

func filesFor(quota api.Size) uint64 { return max(1024, uint64(quota)/bytesPerFile) }

func (d *directory) attributes() (a attributes, err error) {
	return a, ioctl(d.File, getAttributes, &a)
}

func ioctl[T any](f *os.File, request uintptr, arg *T) error {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(arg))) //nolint:gosec // audited: memory that the caller keeps alive
	if errno != 0 {
		return errno
	}
	return nil
}

func quotactl[T any](f *os.File, command, id uint32, arg *T) error {
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, f.Fd(), uintptr(command<<8|ofProjects), uintptr(id),
		uintptr(unsafe.Pointer(arg)), 0, 0) //nolint:gosec // audited: memory that the caller keeps alive
	if errno != 0 {
		return errno
	}
	return nil
}

// account returns what is counted for a project. xfs has no record of a project that never existed.
func (d *directory) account(project uint32) (a account, err error) {
	if err = quotactl(d.File, getQuota, project, &a); errors.Is(err, unix.ENOENT) {
		err = nil
	}
	return a, err
}

// setLimit bounds a project; 0 is no bound.
func (d *directory) setLimit(project uint32, quota api.Size) error {
	a := account{valid: limitsValid}
	if quota > 0 {
		a.blocks, a.files = max(1, uint64(quota)/quotaBlock), filesFor(quota)
	}
	return quotactl(d.File, setQuota, project, &a)
}

// projects gives directories their project ids. The file system knows which ids are taken: a
// directory that has one counts as a file of it.
type projects struct {
	works bool
	mu    sync.Mutex
}

// probe returns nil if the data directory's file system enforces project quotas.
func (p *projects) probe(root *os.Root) error {
	f, err := root.Open(".")
	if err != nil {
		return err
	}
	d := &directory{File: f}
	defer d.close()
	state := struct {
		version, _ uint8
		flags      uint16
		_          [252]byte
	}{version: 1}
	err = quotactl(f, getState, 0, &state)
	switch {
	case errors.Is(err, unix.ENOSYS) && !knowsQuotactl():
		return errors.New("the kernel has no quotas, or is older than 5.14")
	case err != nil || state.flags&projectsEnforced == 0:
		return errors.New("its file system has project quotas off (ext4, xfs: mount option prjquota)")
	}
	if _, err := d.account(1); err != nil {
		return fmt.Errorf("ten may not set quotas, which takes root: %w", err)
	}
	if a, err := d.attributes(); err != nil || a.flags&inheritFlag != 0 {
		return errors.Join(errors.New("the data directory is part of a project itself"), err)
	}
	p.works = true
	return nil
}

// knowsQuotactl tells a kernel without the system call from a file system without quotas,
// for which both say ENOSYS.
func knowsQuotactl() bool {
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, ^uintptr(0), getState<<8|ofProjects, 0, 0, 0, 0)
	return errno != unix.ENOSYS
}

// of returns the project of a directory; 0 for none.
func (p *projects) of(d *directory) (uint32, error) {
	if !p.works || d.mounted {
		return 0, nil
	}
	a, err := d.attributes()
	return a.project, err
}

// free takes the limit off a directory, whose files are still counted.
func (p *projects) free(d *directory) error {
	id, err := p.of(d)
	if err != nil || id == 0 {
		return err
	}
	if a, err := d.account(id); err != nil || a.blocks == 0 {
		return err
	}
	return d.setLimit(id, 0)
}

// join makes a directory a project of its own.
func (p *projects) join(d *directory) (uint32, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := fnv.New32a()
	_, _ = h.Write([]byte(d.name))           // never fails
	for id := h.Sum32()>>2 | 1<<30; ; id++ { // small ones are for people, who write them down
		a, err := d.account(id)
		if err != nil {
			return 0, err
		}
		if a.inUse > 0 {
			continue
		}
		if err := d.setLimit(id, 0); err != nil {
			return 0, err
		}
		return id, setProject(d.File, id, inheritFlag)
	}
}

// setProject makes a file, or a directory and what will be made in it, part of a project.
func setProject(f *os.File, id, flags uint32) error {
	var a attributes
	if err := ioctl(f, getAttributes, &a); err != nil {
		return err
	}
	if a.project == id && a.flags&flags == flags {
		return nil
	}
	a.project = id
	a.flags |= flags
	return ioctl(f, setAttributes, &a)
}

// bound gives a directory its quota as a project. The limit is set last: where there is one,
// everything below the directory is counted.
func (s *Store) bound(ctx context.Context, d *directory, quota api.Size) error {
	id, err := s.projects.of(d)
	if err == nil && id == 0 {
		id, err = s.projects.join(d)
	}
	if err != nil {
		return fmt.Errorf("make %s a project: %w", d.name, err)
	}
	a, err := d.account(id)
	if err != nil {
		return fmt.Errorf("read quota of %s: %w", d.name, err)
	}
	if a.blocks == max(1, uint64(quota)/quotaBlock) {
		return nil
	}
	if a.blocks == 0 {
		if err := s.joinAll(ctx, d.name, id); err != nil {
			return fmt.Errorf("count what is in %s: %w", d.name, err)
		}
		if a, err = d.account(id); err != nil {
			return fmt.Errorf("read quota of %s: %w", d.name, err)
		}
	}
	if err := d.setLimit(id, quota); err != nil {
		return fmt.Errorf("set quota of %s: %w", d.name, err)
	}
	s.warnShrunk(d.name, api.Size(a.space), quota)
	return nil
}

// warnShrunk says that an instance can't write any more.
func (s *Store) warnShrunk(name string, used, quota api.Size) {
	if used > quota {
		s.cfg.Logger.Warn("an instance's storage_quota is below what it stores: it can write nothing until it has removed some",
			"directory", name, "used", used, "quota", quota)
	}
}

// joinAll makes everything below a directory part of its project, from the top, so that what
// a program makes meanwhile is counted as well. Links are not followed; they and other special
// files take no room.
func (s *Store) joinAll(ctx context.Context, name string, id uint32) error {
	return tree.Walk(s.root, name, func(e tree.Entry, err error) error {
		flags := uint32(0)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, fs.ErrNotExist):
			return nil // gone while we walked
		case err != nil:
			return err
		case e.IsDir():
			flags = inheritFlag
		case !e.Mode().IsRegular():
			return nil
		}
		f, err := e.Dir.OpenFile(e.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return errors.Join(setProject(f, id, flags), f.Close())
	})
}
