//go:build amd64 || arm64

package rootfs

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// kind is what stands at a place of a program's root directory.
type kind uint8

const (
	directory kind = iota // made for what is below it
	existing              // is there already, by the bind mount above it
	bound                 // a file or directory of the node
	linked                // a symbolic link
	written               // a file with a text
	memory                // an empty file system in memory
	cgroups               // the program's own part of the cgroup hierarchy
	hiding                // nothing, in place of what is there
)

// Tree is one place of a root directory that is being planned, and those below it.
type Tree struct {
	kind     kind
	source   string // of what is bound; the target of a link; the text of a file
	file     bool   // not a directory
	writable bool   // by the program
	devices  bool   // may be used as such
	options  string // of a file system in memory
	mirror   string // the directory of the node whose entries are bound here one by one
	entry    bool   // is such an entry
	exact    bool   // no link may lead to the source
	below    map[string]*Tree
}

// at returns the place for a path, and makes those on the way. Where the path is not in a directory
// that is bound, that one is opened: its entries are bound one by one.
func (t *Tree) at(name string) (*Tree, error) {
	here := t
	for part := range strings.SplitSeq(strings.Trim(path.Clean(name), "/"), "/") {
		if here.file || here.kind == linked {
			return nil, fmt.Errorf("mount %s: %s is no directory there", name, part)
		}
		next, ok := here.below[part]
		if !ok {
			next = &Tree{}
			if here.kind == bound || here.kind == existing {
				info, err := os.Lstat(filepath.Join(here.source, part))
				if err == nil && info.Mode().Type() != fs.ModeSymlink {
					*next = Tree{kind: existing, source: filepath.Join(here.source, part), file: !info.IsDir()}
				} else if err := here.open(); err != nil {
					return nil, fmt.Errorf("mount %s: %w", name, err)
				}
			}
			here.put(part, next)
		}
		here = next
	}
	return here, nil
}

func (t *Tree) put(name string, below *Tree) {
	if t.below == nil {
		t.below = make(map[string]*Tree)
	}
	t.below[name] = below
}

// mostEntries bounds the mounts that one directory may take.
const mostEntries = 5000

// open replaces a directory of the node by one that is made, with the same entries.
func (t *Tree) open() error {
	entries, err := os.ReadDir(t.source)
	if err != nil {
		return err
	}
	if len(entries) > mostEntries {
		return fmt.Errorf("%s has too many entries (%d) to be shown one by one: let others enter it (chmod o+rx)", t.source, len(entries))
	}
	for _, e := range entries {
		if below, ok := t.below[e.Name()]; ok {
			if below.kind == existing { // no longer
				below.kind, below.writable, below.entry = bound, t.writable, true
			}
			continue
		}
		at := filepath.Join(t.source, e.Name())
		if e.Type() == fs.ModeSymlink {
			target, err := os.Readlink(at)
			if err != nil {
				return err
			}
			t.put(e.Name(), &Tree{kind: linked, source: target, entry: true})
			continue
		}
		t.put(e.Name(), &Tree{kind: bound, source: at, file: !e.IsDir(), writable: t.writable, entry: true})
	}
	if t.writable {
		t.kind = directory
	} else {
		t.kind, t.mirror = hiding, driver.Resolved(t.source) // by what has the same entries
	}
	t.source = ""
	return nil
}

// openWay opens the directories on the way to a path that only their owner may enter.
func (t *Tree) openWay(name string) error {
	if _, err := t.at(name); err != nil {
		return err
	}
	here := t
	for part := range strings.SplitSeq(strings.Trim(path.Clean(name), "/"), "/") {
		if here.kind == bound || here.kind == existing {
			if info, err := os.Stat(here.source); err == nil && info.Mode().Perm()&0o005 != 0o005 {
				if err := here.open(); err != nil {
					return err
				}
			}
		}
		here = here.below[part]
	}
	return nil
}

// show binds a file or directory of the node to a place.
func (t *Tree) show(source, target string, writable bool) error {
	info, err := os.Stat(source)
	if err != nil {
		return fmt.Errorf("mount %s: %w", source, plain(err))
	}
	here, err := t.at(target)
	if err != nil {
		return err
	}
	*here = Tree{kind: bound, source: source, file: !info.IsDir(), writable: writable, below: here.below}
	return here.adopt()
}

// adopt goes through the places that were to be made below one that has been bound, and notes those
// that are there already.
func (t *Tree) adopt() error {
	for name, below := range t.below {
		at := filepath.Join(t.source, name)
		info, err := os.Lstat(at)
		if err != nil || info.Mode().Type() == fs.ModeSymlink {
			return t.open()
		}
		if below.kind == directory {
			below.kind, below.source, below.file = existing, at, !info.IsDir()
			if err := below.adopt(); err != nil {
				return err
			}
		}
	}
	return nil
}

// nearest returns the last planned place on the way to a path, and whether it is that of the path.
func (t *Tree) nearest(name string) (here *Tree, exact bool) {
	here = t
	for part := range strings.SplitSeq(strings.Trim(path.Clean(name), "/"), "/") {
		next, ok := here.below[part]
		if !ok {
			return here, false
		}
		here = next
	}
	return here, true
}

// shows reports whether a path is seen, as part of something that is bound or as a mirror.
func (t *Tree) shows(name string) bool {
	here, exact := t.nearest(name)
	return here.kind == bound || here.kind == existing || exact && here.mirror != ""
}

// behindLink reports whether a path is a planned link, or lies behind one.
func (t *Tree) behindLink(name string) bool {
	here, _ := t.nearest(name)
	return here.kind == linked
}

// walk calls f for each place, those above before those below.
func (t *Tree) walk(at string, f func(at string, here *Tree)) {
	f(at, t)
	for _, name := range slices.Sorted(maps.Keys(t.below)) {
		t.below[name].walk(path.Join(at, name), f)
	}
}

// Writable returns where the program may write, but for devices.
func (t *Tree) Writable() (directories, files []string) {
	t.walk("/", func(at string, here *Tree) {
		switch {
		case !here.writable || here.devices || here.kind != bound && here.kind != memory:
		case here.file:
			files = append(files, at)
		default:
			directories = append(directories, at)
		}
	})
	return directories, files
}

// leadsAway reports whether there is a link on the way to a path, within what is bound: the link leads
// to what the program sees elsewhere, or not at all.
func (t *Tree) leadsAway(name string) bool {
	here, source := t, ""
	for part := range strings.SplitSeq(strings.Trim(path.Clean(name), "/"), "/") {
		if here != nil {
			here = here.below[part]
		}
		switch {
		case here != nil && here.kind == linked:
			return true
		case here != nil:
			source = here.source
			continue
		}
		source = filepath.Join(source, part)
		if info, err := os.Lstat(source); err != nil || info.Mode().Type() == fs.ModeSymlink {
			return true
		}
	}
	return false
}

// The names of steps that tell what the machine can't do; StepProtect is how they begin.
const (
	StepRoot    = "make root directory"
	StepProtect = "protect"
)

// Steps puts the root directory together at a path, in memory of its own.
func (t *Tree) Steps(at string) []launch.Step {
	steps := []launch.Step{launch.Mount(StepRoot, "tmpfs", at, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, t.options)}
	for _, name := range slices.Sorted(maps.Keys(t.below)) {
		steps = append(steps, t.below[name].steps(filepath.Join(at, name), true)...)
	}
	return steps
}

// The mount options of everything that a program sees.
const (
	calm   = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV
	frozen = unix.MOUNT_ATTR_RDONLY
)

// steps makes the tree at a path. With made, the path itself has to be made first.
func (t *Tree) steps(at string, made bool) []launch.Step {
	var out []launch.Step
	switch t.kind {
	case linked:
		return []launch.Step{launch.MakeLink(t.source, at)}
	case written:
		return []launch.Step{launch.MakeFile(at, t.source)}
	}
	if made && t.file {
		out = append(out, launch.MakeFile(at, ""))
	} else if made {
		out = append(out, launch.MakeDir(at, 0o755))
	}
	switch t.kind {
	case bound:
		if t.exact {
			out = append(out, launch.BindExactly("mount "+t.source, t.source, at))
		} else {
			out = append(out, launch.Mount("mount "+t.source, t.source, at, "", unix.MS_BIND|unix.MS_REC, ""))
		}
	case hiding:
		if t.file {
			return append(out, launch.Mount("hide "+at, os.DevNull, at, "", unix.MS_BIND, ""))
		}
		out = append(out, launch.Mount("hide "+at, "tmpfs", at, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755,size=4m"))
	case cgroups:
		out = append(out, launch.Mount("mount "+at, "cgroup2", at, "cgroup2", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC|unix.MS_RDONLY, ""))
	case memory:
		out = append(out, launch.Mount("mount "+at, "tmpfs", at, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, t.options))
	}
	if t.kind == bound {
		out = append(out, launch.SetMount(StepProtect+" "+t.source, at, t.attributes(), true))
	}
	within := t.kind != bound && t.kind != existing
	for _, name := range slices.Sorted(maps.Keys(t.below)) {
		out = append(out, t.below[name].steps(path.Join(at, name), within)...)
	}
	if t.kind == hiding || t.kind == memory && !t.writable {
		out = append(out, launch.SetMount(StepProtect+" "+at, at, frozen, false))
	}
	return out
}

func (t *Tree) attributes() uint64 {
	set := uint64(calm)
	if t.devices {
		set = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NOEXEC
	}
	if !t.writable {
		set |= frozen
	}
	return set
}

// plain returns an error's cause without the path, which the caller names.
func plain(err error) error {
	if e, ok := err.(*fs.PathError); ok { //nolint:errorlint // of package os itself
		return cmp.Or(e.Err, err)
	}
	return err
}
