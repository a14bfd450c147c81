//go:build amd64 || arm64

package launch

import (
	"crypto/rand"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

const cloneTree = unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_EMPTY_PATH

// clone saves a detached bind mount of a path. It fails if there is a link on the way.
func (s *Step) clone(path string) {
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	s.refs = append(s.refs, how)
	s.call(unix.SYS_OPENAT2, fdcwd, s.text(path), uintptr(unsafe.Pointer(how)), unix.SizeofOpenHow).keep = true //nolint:gosec // audited: memory that the step keeps alive
	c := s.call(unix.SYS_OPEN_TREE, 0, s.text(""), cloneTree|unix.AT_RECURSIVE)
	c.saved, c.keep = true, true
}

// BindExactly is a bind mount that follows no link to its source. It is for a source that a program
// may be replacing at this moment.
func BindExactly(what, source, target string) Step {
	s := Step{what: what}
	s.clone(source)
	s.call(unix.SYS_MOVE_MOUNT, 0, s.text(""), fdcwd, s.text(target), unix.MOVE_MOUNT_F_EMPTY_PATH).saved = true
	return s
}

// Graft adds, replaces or removes one entry of a read-only tmpfs in the mount namespace of a running
// program. The program sees the old entry or the new one, and nothing in between.
type Graft struct {
	// Users and Mounts are the program's namespaces. Users is nil if it is ten's own.
	Users, Mounts *os.File
	Dir           *os.File // the root of the tmpfs
	Name          string
	Old, New      fs.FileInfo // nil for none
	// Source is the path of the node to show, without links. If New is a link, Source is its text.
	Source string
}

// The child has no use for standard streams, so it keeps its descriptors under their numbers.
const (
	outsideFD = iota // a mount namespace with the node's mounts
	sourceFD
	writableFD // a second mount of the tmpfs, which only the child has
)

// Apply makes the change, in a child: a process with threads can't enter the namespaces.
func (g Graft) Apply() error {
	s := Step{what: "show " + g.Name + " anew", refs: []any{g}}
	link := g.New != nil && g.New.Mode().Type() == fs.ModeSymlink
	if g.Users != nil { // an ordinary user may bind only from a mount namespace of its own
		s.call(unix.SYS_SETNS, g.Users.Fd(), unix.CLONE_NEWUSER)
		s.call(unix.SYS_UNSHARE, unix.CLONE_NEWNS)
	}
	s.call(unix.SYS_OPENAT, fdcwd, s.text("/proc/self/ns/mnt"), unix.O_RDONLY).keep = true
	s.call(unix.SYS_DUP3, 0, outsideFD).saved = true
	if g.New != nil && !link {
		s.clone(g.Source)
		s.keepMount(sourceFD, &unix.MountAttr{
			Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE,
		})
	}
	s.call(unix.SYS_SETNS, g.Mounts.Fd(), unix.CLONE_NEWNS)
	s.call(unix.SYS_OPEN_TREE, g.Dir.Fd(), s.text(""), cloneTree).keep = true
	s.keepMount(writableFD, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY})

	name, spare := s.text(g.Name), s.text(".ten-"+rand.Text())
	switch {
	case g.New == nil:
		spare = name
	case link:
		s.call(unix.SYS_SYMLINKAT, s.text(g.Source), writableFD, spare)
	case g.New.IsDir():
		s.call(unix.SYS_MKDIRAT, writableFD, spare, 0o755)
	default:
		s.call(unix.SYS_MKNODAT, writableFD, spare, unix.S_IFREG|0o644)
	}
	if g.New != nil && !link {
		s.call(unix.SYS_MOVE_MOUNT, sourceFD, s.text(""), g.Dir.Fd(), spare, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	// A mount point can be renamed and removed only from another mount namespace. Its mount goes with it.
	s.call(unix.SYS_SETNS, outsideFD, unix.CLONE_NEWNS)
	switch {
	case g.Old == nil:
		s.call(unix.SYS_RENAMEAT2, writableFD, spare, writableFD, name, unix.RENAME_NOREPLACE)
	case g.New != nil:
		s.call(unix.SYS_RENAMEAT2, writableFD, spare, writableFD, name, unix.RENAME_EXCHANGE)
	}
	if g.Old != nil && g.Old.IsDir() {
		s.call(unix.SYS_UNLINKAT, writableFD, spare, unix.AT_REMOVEDIR)
	} else if g.Old != nil {
		s.call(unix.SYS_UNLINKAT, writableFD, spare)
	}
	return Try(0, []Step{s}, nil)
}

// keepMount gives the saved mount a descriptor and attributes.
func (s *Step) keepMount(fd uintptr, attr *unix.MountAttr) {
	s.refs = append(s.refs, attr)
	s.call(unix.SYS_DUP3, 0, fd).saved = true
	s.call(unix.SYS_MOUNT_SETATTR, fd, s.text(""), unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, uintptr(unsafe.Pointer(attr)), unsafe.Sizeof(*attr)) //nolint:gosec // audited: memory that the step keeps alive
}
