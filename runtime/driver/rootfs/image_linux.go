//go:build amd64 || arm64

package rootfs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// Image is the root directory of a program of a container image.
type Image struct {
	// Mounts is the whole directory, detached. It is the caller's to close.
	Mounts *os.File
	// Path is the program, as an absolute path in there.
	Path string
}

// The places of an assembly. The first covers a directory that every node has.
const (
	bench      = "/sys"
	benchLower = bench + "/lower" // the image, as the files of the program's user
	benchLayer = bench + "/layer" // what the overlay writes to
	benchRoot  = bench + "/root"
	benchNode  = bench + "/node" // what the program gets from the node, at the paths where it sees that
)

// ImageOptions are what differs between drivers.
type ImageOptions struct {
	// Kernel says that the program runs on a kernel of its own. That has its own devices, and shows
	// the program its user as the node knows it.
	Kernel bool
	// At is where the mount namespace of a running program has its root directory.
	At string
}

// AssembleImage puts the root directory of spec.Image together. Nothing is mounted on the node.
//
// An image's links may lead anywhere. So the work is done by a thread that has a mount namespace of its
// own, and the image as its root.
func AssembleImage(spec driver.Spec, o ImageOptions) (img Image, err error) {
	if spec.UID == 0 {
		return img, errNoUsers
	}
	a := &assembly{spec: spec, ImageOptions: o}
	defer a.close()
	if err := a.open(); err != nil {
		return img, err
	}
	err = onOwnThread(func() (err error) {
		img, err = a.run()
		return err
	})
	return img, err
}

// ProbeImages returns why a user of an instance can't be given an image that lies in a directory; nil if it can.
func ProbeImages(dir string, uid int) error {
	if os.Geteuid() != 0 {
		return errNoUsers
	}
	a := &assembly{spec: driver.Spec{Root: dir, UID: uid, GID: uid, Image: &driver.Image{}}}
	defer a.close()
	if err := a.open(); err != nil {
		return err
	}
	return onOwnThread(func() error {
		if err := a.prepareBench(); err != nil {
			return err
		}
		return a.mountOverlay()
	})
}

var errNoUsers = fmt.Errorf("images need a ten that runs as root, to give each instance a user of its own (%w)", driver.ErrUnsupported)

// onOwnThread calls f on a thread that ends afterwards. That is never the main thread, which can't end.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return
		}
		defer runtime.UnlockOSThread()
		done <- onOwnThread(f)
	}()
	return <-done
}

// assembly is one call of AssembleImage.
type assembly struct {
	spec driver.Spec
	ImageOptions
	beside *inside  // nil unless it shares a running program's root
	owner  *os.File // the user namespace by which the image's files are the program's
	grafts []graft
}

// graft is a detached mount, and where the program sees it.
type graft struct {
	mount  *os.File
	target string
}

func (a *assembly) open() (err error) {
	if h := a.spec.Image.Beside; h != nil {
		if a.beside, err = enter(*h); !errors.Is(err, driver.ErrGone) {
			return err
		}
	}
	a.owner, err = launch.NewUsers(0, os.Getegid(), a.spec.UID)
	return lacks(err, "user namespaces")
}

func (a *assembly) close() {
	if a.beside != nil {
		a.beside.close()
	}
	_ = a.owner.Close() // only named; nil is harmless
	for _, g := range a.grafts {
		_ = g.mount.Close()
	}
}

// lacks adds to an error what the machine may be lacking.
func lacks(err error, what string) error {
	if slices.ContainsFunc([]error{unix.EINVAL, unix.ENODEV, unix.ENOSYS, unix.EPERM, unix.EOPNOTSUPP}, func(e error) bool { return errors.Is(err, e) }) {
		return fmt.Errorf("%w: images need %s (%w)", err, what, driver.ErrUnsupported)
	}
	return err
}

func (a *assembly) run() (img Image, err error) {
	if err := a.prepareBench(); err != nil {
		return img, err
	}
	if a.beside != nil {
		err = a.share()
	} else {
		err = a.build()
	}
	if err == nil {
		img.Path, err = findProgram(a.spec)
	}
	if err == nil {
		img.Mounts, err = cloneMount(unix.AT_FDCWD, "/")
	}
	return img, err
}

func (a *assembly) prepareBench() error {
	size, err := scratchSize(a.spec)
	if err != nil {
		return err
	}
	err = launch.Do(
		launch.Syscall("create mount namespace", unix.SYS_UNSHARE, unix.CLONE_NEWNS),
		launch.Mount("make mounts private", "", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		launch.Mount(StepRoot, "tmpfs", bench, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755,size="+size),
		launch.MakeDir(benchLower, 0o755), launch.MakeDir(benchLayer, 0o755), launch.MakeDir(benchRoot, 0o755), launch.MakeDir(benchNode, 0o755),
	)
	unix.Umask(0o022) // the thread's own by now
	return lacks(err, "mount namespaces")
}

// share makes the thread's root a copy of the running program's.
func (a *assembly) share() error {
	if a.spec.Terminal && !a.Kernel {
		if err := a.takeFromNode(driver.Spec{Terminal: true, Stdin: a.spec.Stdin, Memory: a.spec.Memory, Root: a.spec.Root}); err != nil {
			return err
		}
	}
	err := launch.Do(
		launch.Syscall("enter the program's mounts", unix.SYS_SETNS, a.beside.mounts.Fd(), unix.CLONE_NEWNS),
		launch.Syscall("copy the program's mounts", unix.SYS_UNSHARE, unix.CLONE_NEWNS),
	)
	if err == nil {
		err = changeRoot(a.At)
	}
	if err != nil {
		return err
	}
	for _, own := range []string{"/proc", cgroupDir} { // each process gets its own, where it gets any
		_ = unix.Unmount(own, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	return a.attachAll()
}

func changeRoot(dir string) error {
	if err := errors.Join(unix.Chdir(dir), unix.Chroot(".")); err != nil {
		return fmt.Errorf("enter root directory: %w", err)
	}
	return nil
}

// build makes the thread's root a new one.
func (a *assembly) build() error {
	if err := a.mountOverlay(); err != nil {
		return err
	}
	if err := a.takeFiles(); err != nil {
		return err
	}
	if err := a.takeVolumes(); err != nil {
		return err
	}
	if err := a.takeFromNode(a.spec); err != nil {
		return err
	}
	if err := changeRoot(benchRoot); err != nil {
		return err
	}
	// What is made from now on is the program's.
	_, _ = unix.SetfsgidRetGid(a.spec.GID)
	_, _ = unix.SetfsuidRetUid(a.spec.UID)
	if err := a.makePlaces(); err != nil {
		return err
	}
	if err := a.attachAll(); err != nil {
		return err
	}
	if err := os.MkdirAll(a.spec.Dir, 0o755); err != nil { //nolint:gosec // in the image
		return fmt.Errorf("make working directory %s: %w", a.spec.Dir, plain(err))
	}
	if a.spec.Image.Layer != "" && a.spec.Image.Beside == nil {
		return nil
	}
	return launch.Do(launch.SetMount(StepProtect+" /", "/", frozen, false))
}

// mountOverlay mounts the image below its layer, or below memory.
func (a *assembly) mountOverlay() error {
	lower, err := cloneMount(unix.AT_FDCWD, a.spec.Root)
	if err != nil {
		return err
	}
	defer lower.Close() //nolint:errcheck // a mount
	owned := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP | calm | frozen, Userns_fd: uint64(a.owner.Fd())}
	if err := unix.MountSetattr(int(lower.Fd()), "", unix.AT_EMPTY_PATH, owned); err != nil {
		return lacks(fmt.Errorf("give the image to its user: %w", err), "a data directory on a file system with id-mapped mounts, such as ext4, xfs or btrfs")
	}
	steps := []launch.Step{launch.Attach("mount image", lower, benchLower)}
	if layer := a.spec.Image.Layer; layer != "" && a.spec.Image.Beside == nil {
		dir, err := cloneBelow(a.spec.Data, strings.TrimPrefix(layer, a.spec.Data+"/"))
		if err != nil {
			return fmt.Errorf("open writable layer: %w", err)
		}
		defer dir.Close() //nolint:errcheck // a mount
		steps = append(steps, launch.Attach("mount writable layer", dir, benchLayer))
	}
	if err := launch.Do(steps...); err != nil {
		return err
	}
	const upper, work = benchLayer + "/upper", benchLayer + "/work"
	if err := cmp.Or(checkRoots(benchLayer), ownDir(upper, a.spec.UID), ownDir(work, 0)); err != nil {
		return fmt.Errorf("prepare writable layer: %w", err)
	}
	// With an index, the kernel would refuse a layer that a command of the last run still has.
	options := "index=off,lowerdir=" + benchLower + ",upperdir=" + upper + ",workdir=" + work
	return lacks(launch.Do(launch.Mount("mount overlay", "overlay", benchRoot, "overlay", unix.MS_NOSUID|unix.MS_NODEV, options)), "overlayfs of Linux 5.19 or later")
}

// checkRoots fails for a directory that somebody but root may change. A program can put its own in the
// place of its layer.
func checkRoots(dir string) error {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil || st.Uid != 0 || st.Mode&0o022 != 0 {
		return errReplaced
	}
	return nil
}

var errReplaced = errors.New("something else has taken its place")

// ownDir makes a directory of a user in one of root's, unless it is there. It follows no link.
func ownDir(dir string, uid int) error {
	if err := os.Mkdir(dir, 0o755); err == nil { //nolint:gosec // the program's /
		return os.Lchown(dir, uid, uid)
	}
	info, err := os.Lstat(dir)
	if err == nil && !info.IsDir() {
		return errReplaced
	}
	return err
}

// cloneMount returns a detached copy of the mounts at a path. An empty path is dir itself.
func cloneMount(dir int, path string) (*os.File, error) {
	fd, err := unix.OpenTree(dir, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// cloneBelow is cloneMount for a path in a directory that a program writes to. It follows no link there.
func cloneBelow(dir, name string) (*os.File, error) {
	top, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(top) //nolint:errcheck // only named
	fd, err := unix.Openat2(top, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd) //nolint:errcheck // only named
	return cloneMount(fd, "")
}
