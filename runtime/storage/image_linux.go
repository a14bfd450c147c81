package storage

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// A directory names its image in the first attribute; the file system in the image has its quota
// in the second. Only root can set and see them.
const (
	imageAttribute = "trusted.tenement.image"
	quotaAttribute = "trusted.tenement.quota"
)

const (
	imageSuffix = ".img"
	imageBlock  = 4 << 10
	// journal is the smallest that ext4 has, leastImage the smallest image with room for one.
	journal, leastImage = 4 << 20, 8 << 20
	// slack is how much more than its quota an image may hold.
	slack    = 512 << 10
	resizeTo = 0x40086610 // EXT4_IOC_RESIZE_FS
)

func (s *Store) imagePath(name string) string { return filepath.Join(s.cfg.Dir, "images", name) }

// probeImages returns nil if this process can make and mount images.
func (s *Store) probeImages() error {
	if _, err := mkfs(); err != nil {
		return errors.New("mkfs.ext4 is not installed (package e2fsprogs)")
	}
	f, err := s.root.Open(".")
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	const probe = "trusted.tenement.probe"
	if err := errors.Join(unix.Fsetxattr(int(f.Fd()), probe, nil, 0), unix.Fremovexattr(int(f.Fd()), probe)); err != nil {
		return errors.New("ten is not root, which mounting images takes")
	}
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("there are no loop devices: %w", err)
	}
	return control.Close()
}

func mkfs() (string, error) {
	if found, err := exec.LookPath("mkfs.ext4"); err == nil {
		return found, nil
	}
	return exec.LookPath("/sbin/mkfs.ext4") // not in everybody's PATH
}

// examine finds out whether a directory has an image. The kernel names a mounted one, the
// directory itself one that is not mounted.
func (s *Store) examine(d *directory) error {
	parent, err := s.root.Stat(path.Dir(d.name))
	if err != nil {
		return err
	}
	fi, err := d.Stat()
	if err != nil {
		return err
	}
	d.dev = fi.Sys().(*syscall.Stat_t).Dev
	if d.dev == parent.Sys().(*syscall.Stat_t).Dev {
		d.image, err = d.attribute(imageAttribute)
		return err
	}
	if file := backingFile(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(d.dev), unix.Minor(d.dev))); strings.HasSuffix(file, imageSuffix) {
		d.image, d.mounted = file, true
	} // else it is the operator's mount, and a directory like others
	return nil
}

func (d *directory) attribute(name string) (string, error) {
	b := make([]byte, 128)
	n, err := unix.Fgetxattr(int(d.Fd()), name, b)
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
		return "", nil
	}
	return string(b[:max(n, 0)]), err
}

func (d *directory) setAttribute(name, value string) error {
	return unix.Fsetxattr(int(d.Fd()), name, []byte(value), 0)
}

// usage returns what a mounted image can hold and holds. The kernel keeps some blocks to
// itself, which count for neither.
func (d *directory) usage() (room, used api.Size, err error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(d.Fd()), &st); err != nil {
		return 0, 0, err
	}
	used = api.Size(st.Blocks-st.Bfree) * api.Size(st.Bsize)
	return used + api.Size(st.Bavail)*api.Size(st.Bsize), used, nil
}

// quota returns the quota of a mounted image; 0 while the image is new.
func (d *directory) quota() (api.Size, error) {
	text, err := d.attribute(quotaAttribute)
	if err != nil || text == "" {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	return api.Size(n), err
}

// moveIn gives a directory an image, and moves into it what the directory holds.
func (s *Store) moveIn(ctx context.Context, d *directory, quota api.Size) error {
	if _, err := d.ReadDir(1); err == nil {
		return s.carryIn(ctx, d.name, quota)
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	if err := s.newImage(ctx, d, quota); err != nil {
		return err
	}
	return s.resize(ctx, d, quota, true)
}

// carryIn copies a directory into an image. A full instance that comes from another node holds a little
// more than its quota. It gets an image that fits, which shrinks once the instance stores less.
func (s *Store) carryIn(ctx context.Context, name string, quota api.Size) error {
	used, err := s.walk(ctx, name)
	if err != nil {
		return err
	}
	for size, more := max(used, quota), max(slack, quota/64); size <= quota+quota/4+leastImage; size, more = size+more, 4*more {
		err := s.replace(ctx, name, size, func(to *os.Root) error { return s.carry(ctx, name, to) })
		if !errors.Is(err, unix.ENOSPC) || s.room() != nil { // used leaves out directories and the rest of each block
			return err
		}
	}
	s.cfg.Logger.Warn("an instance's storage_quota is below what it stores: there is none until it stores less and is started again",
		"directory", name, "used", used, "quota", quota)
	return nil
}

func (s *Store) newImage(ctx context.Context, d *directory, quota api.Size) error {
	s.moves.RLock()
	defer s.moves.RUnlock()
	image, err := s.makeImage(ctx, quota)
	if err != nil {
		return err
	}
	// On disk before anything is in the image, which without it would be a leftover.
	if err := errors.Join(d.setAttribute(imageAttribute, image), d.Sync()); err != nil {
		return errors.Join(fmt.Errorf("note image: %w", err), s.removeImage(image))
	}
	d.image = image
	return nil
}

// makeImage makes a file system that holds quota, to within slack. On disk it takes no more room
// than what is in it.
func (s *Store) makeImage(ctx context.Context, quota api.Size) (name string, err error) {
	name = strings.ToLower(rand.Text()) + imageSuffix
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("make image: %w", err), s.removeImage(name))
		}
	}()
	file := s.imagePath(name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return "", err
	}
	// A twentieth goes to inodes and to what the kernel keeps to itself; how much exactly is
	// known afterwards.
	size := (quota + journal) / 19 * 20
	for range 8 {
		size = max(size, leastImage)
		if err := format(ctx, file, size); err != nil {
			return "", err
		}
		room, err := roomIn(file)
		if err != nil {
			return "", err
		}
		if room >= quota && (room < quota+slack || size == leastImage) {
			break
		}
		size += quota - room + slack/4
	}
	return name, nil
}

func format(ctx context.Context, file string, size api.Size) error {
	program, err := mkfs()
	if err != nil {
		return err
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	out, err := exec.CommandContext(ctx, program, "-q", "-F", "-m", "0", "-b", strconv.Itoa(imageBlock), "-i", strconv.Itoa(bytesPerFile), //nolint:gosec // mkfs
		"-J", "size="+strconv.Itoa(journal>>20), "-E", "lazy_itable_init=1,lazy_journal_init=1",
		file, strconv.FormatInt(int64(size)>>10, 10)+"k").CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.ext4: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// roomIn returns how much a new ext4 will hold when it is mounted. Its superblock tells.
func roomIn(file string) (api.Size, error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // only read
	b := make([]byte, 1024)
	if _, err := f.ReadAt(b, 1024); err != nil {
		return 0, err
	}
	count := func(low, high int) api.Size {
		return api.Size(binary.LittleEndian.Uint32(b[low:])) | api.Size(binary.LittleEndian.Uint32(b[high:]))<<32
	}
	blocks, free := count(0x4, 0x150), count(0xc, 0x158)
	return (free - min(blocks/50, 4096)) * imageBlock, nil // the kernel keeps that much
}

func (s *Store) removeImage(name string) error {
	if err := os.Remove(s.imagePath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove image: %w", err)
	}
	return nil
}

// mount mounts a directory's image on it, unless it is.
func (s *Store) mount(d *directory) error {
	if d.image == "" || d.mounted {
		return nil
	}
	loop, err := attach(s.imagePath(d.image))
	if err != nil {
		return fmt.Errorf("mount image of %s: %w", d.name, err)
	}
	defer loop.Close() //nolint:errcheck // the mount holds it
	// Not by its path, in which a link could have been put.
	target := fmt.Sprintf("/proc/self/fd/%d", d.Fd())
	err = unix.Mount(loop.Name(), target, "ext4", unix.MS_NOSUID|unix.MS_NODEV, "discard,noinit_itable")
	if err != nil {
		return fmt.Errorf("mount image %s of %s: %w", s.imagePath(d.image), d.name, err)
	}
	return nil
}

// unmount unmounts a directory's image. With force, programs that still use the image don't
// prevent that.
func (s *Store) unmount(name string, d *directory, force bool) error {
	if !d.mounted {
		return nil
	}
	flags := unix.UMOUNT_NOFOLLOW
	if force {
		flags |= unix.MNT_DETACH
	}
	if err := unix.Unmount(filepath.Join(s.cfg.DataDir, name), flags); err != nil {
		return fmt.Errorf("unmount image of %s: %w", name, err)
	}
	return nil
}

// resize mounts a directory's image and gives it another quota.
func (s *Store) resize(ctx context.Context, d *directory, quota api.Size, atRest bool) error {
	if err := s.mount(d); err != nil {
		return err
	}
	in, err := s.look(d.name)
	if err != nil {
		return err
	}
	defer in.close()
	was, err := in.quota()
	if err != nil || was == quota {
		return err
	}
	if quota > was {
		err := s.grow(in, quota)
		if !errors.Is(err, unix.EPERM) { // as the kernel says without CAP_SYS_RESOURCE
			return err
		}
	}
	if !atRest {
		return errAtWork
	}
	_, used, err := in.usage()
	if err != nil {
		return err
	}
	if used > quota {
		s.cfg.Logger.Warn("an instance's storage_quota is below what it stores: the former one holds until it stores less and is started again",
			"directory", d.name, "used", used, "quota", quota, "former", was)
		return nil
	}
	in.close()
	d.close()
	// A file system shrinks only by being copied to a smaller one.
	return s.replace(ctx, d.name, quota, func(to *os.Root) error { return s.carry(ctx, d.name, to) })
}

// grow makes a mounted image as large as it takes to hold quota, to a fraction of a MiB.
func (s *Store) grow(d *directory, quota api.Size) error {
	fail := func(err error) error { return fmt.Errorf("enlarge image of %s: %w", d.name, err) }
	loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", unix.Minor(d.dev)), os.O_RDWR, 0)
	if err != nil {
		return fail(err)
	}
	defer loop.Close() //nolint:errcheck // the mount holds it
	fi, err := os.Stat(s.imagePath(d.image))
	if err != nil {
		return fail(err)
	}
	// Only afterwards is it known how much of its size the file system keeps to itself.
	for size := fi.Size(); ; {
		room, _, err := d.usage()
		if err != nil {
			return fail(err)
		}
		if room >= quota {
			break
		}
		size += (int64(quota-room) + imageBlock - 1) / imageBlock * imageBlock
		if err := enlarge(s.imagePath(d.image), size, loop, d.File); err != nil {
			return fail(err)
		}
	}
	// Made by mkfs for what fsck finds; programs want their directory empty.
	if err := unix.Unlinkat(int(d.Fd()), "lost+found", unix.AT_REMOVEDIR); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTEMPTY) {
		return fail(err)
	}
	was, err := d.quota()
	if err == nil && was == 0 { // a new one
		err = d.Chmod(0o700)
	}
	if err == nil {
		err = d.setAttribute(quotaAttribute, strconv.FormatInt(int64(quota), 10))
	}
	if err != nil {
		return fail(err)
	}
	return nil
}

// Unmount unmounts every image that nothing uses, for a ten that leaves nothing behind.
func (s *Store) Unmount() error {
	names, err := s.directories()
	if err != nil {
		return fmt.Errorf("unmount images: %w", err)
	}
	var errs []error
	for _, name := range names {
		err := s.locked(s.ctx, name, func() error { return s.release(name) })
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errNoDirectory) && !errors.Is(err, unix.EBUSY) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
