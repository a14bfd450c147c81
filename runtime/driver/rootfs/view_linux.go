//go:build amd64 || arm64

package rootfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// viewFile is in a program's root directory, where the program can't change it. It holds a view as
// JSON, so that the next ten can go on refreshing the mirrors.
const viewFile = ".ten-view"

// view lists the mirrors of one program.
type view struct {
	Mirrors []*mirror
	Secrets secrets
}

// mirror is a directory in memory that has a bind mount for each entry of a directory of the node.
type mirror struct {
	Source, Target string
	Fixed          []string // entries that the plan has decided on

	shown stamp // of Source, when the mirror was last made equal to it
}

// addView writes down the mirrors, if there are any.
func (t *Tree) addView(s secrets) error {
	v := view{Mirrors: t.mirrors("/"), Secrets: s}
	if len(v.Mirrors) == 0 {
		return nil
	}
	text, err := json.Marshal(v)
	t.put(viewFile, &Tree{kind: written, source: string(text)})
	return err
}

func (t *Tree) mirrors(at string) (all []*mirror) {
	m := &mirror{Source: t.mirror, Target: at}
	for name, below := range t.below {
		if t.mirror != "" && (!below.entry || below.altered()) {
			m.Fixed = append(m.Fixed, name)
		}
		if len(below.below) > 0 || below.mirror != "" {
			all = append(all, below.mirrors(path.Join(at, name))...)
		}
	}
	if t.mirror != "" {
		all = append(all, m)
	}
	return all
}

// altered reports whether anything below a place differs from what the node has there.
func (t *Tree) altered() bool {
	for _, below := range t.below {
		if below.kind != existing || below.altered() {
			return true
		}
	}
	return t.mirror != ""
}

// inside is the way into the surroundings of a running program.
type inside struct{ root, mounts, users *os.File }

// enter returns driver.ErrGone if the program has ended.
func enter(h driver.Handle) (*inside, error) {
	var errs []error
	open := func(name string) *os.File {
		f, err := os.Open("/proc/" + strconv.Itoa(h.PID) + name)
		errs = append(errs, err)
		return f
	}
	in := &inside{root: open("/root"), mounts: open("/ns/mnt"), users: open("/ns/user")}
	s, err := proc.ReadStat(h.PID) // afterwards: the pid may have been another's
	if err = errors.Join(append(errs, err)...); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) || s.Ended() || err == nil && s.Start != h.StartTime {
		err = driver.ErrGone
	}
	if err != nil {
		in.close()
		return nil, err
	}
	theirs, _ := in.users.Stat()
	if ours, _ := os.Stat("/proc/self/ns/user"); os.SameFile(ours, theirs) {
		_ = in.users.Close()
		in.users = nil
	}
	return in, nil
}

func (in *inside) close() {
	_, _, _ = in.root.Close(), in.mounts.Close(), in.users.Close() // only named; nil is harmless
}

// open opens a path as the program sees it, if that is in a read-only tmpfs: ten has made those.
func (in *inside) open(name string, resolve uint64) (*os.File, error) {
	fd, err := unix.Openat2(int(in.root.Fd()), name, &unix.OpenHow{
		Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_SYMLINKS | resolve,
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	var on unix.Statfs_t
	if err := unix.Fstatfs(fd, &on); err != nil || on.Type != unix.TMPFS_MAGIC || on.Flags&unix.ST_RDONLY == 0 {
		return nil, errors.Join(fmt.Errorf("open %s: something else has taken its place", name), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// readView returns an empty view for a program without mirrors.
func readView(h driver.Handle) (*view, error) {
	in, err := enter(h)
	if err != nil {
		return nil, err
	}
	defer in.close()
	v := &view{}
	f, err := in.open(viewFile, unix.RESOLVE_NO_XDEV) // not a file that a rootfs or a mount has brought
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	if err := json.NewDecoder(f).Decode(v); err != nil {
		return nil, fmt.Errorf("read %s: %w", viewFile, err)
	}
	return v, nil
}

// entry is a file of any type. The zero entry is none.
type entry struct {
	info fs.FileInfo
	link string
}

func (e entry) same(o entry) bool {
	return e.link == o.link && (e.link != "" || e.info == nil && o.info == nil || os.SameFile(e.info, o.info))
}

type listing map[string]entry

func list(dir *os.File) (listing, error) {
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	if len(names) > 2*mostEntries {
		return nil, fmt.Errorf("%s has too many entries (%d) to be shown one by one", dir.Name(), len(names))
	}
	all := make(listing, len(names))
	for _, name := range names {
		var e entry
		at := "/proc/self/fd/" + strconv.Itoa(int(dir.Fd())) + "/" + name
		if e.info, err = os.Lstat(at); err == nil && e.info.Mode().Type() == fs.ModeSymlink {
			e.link, err = os.Readlink(at)
		}
		if err == nil { // or it has gone meanwhile
			all[name] = e
		}
	}
	return all, nil
}

// listSource lists a directory of the node. It follows no link that has taken the directory's place.
func listSource(source string) (listing, error) {
	fd, err := unix.Openat2(unix.AT_FDCWD, source, &unix.OpenHow{Flags: unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", source, err)
	}
	dir := os.NewFile(uintptr(fd), source)
	defer dir.Close() //nolint:errcheck // only read
	return list(dir)
}

// refresh makes a mirror equal to its source, in the entries that are the same in both listings.
func (v *view) refresh(h driver.Handle, m *mirror, before, now listing) error {
	in, err := enter(h)
	if err != nil {
		return err
	}
	defer in.close()
	dir, err := in.open(m.Target, 0)
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only read
	shown, err := list(dir)
	if err != nil {
		return err
	}
	all := maps.Clone(shown)
	maps.Copy(all, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		e, source := now[name], filepath.Join(m.Source, name)
		if e.same(shown[name]) || !e.same(before[name]) || slices.Contains(m.Fixed, name) || v.Secrets.touch(source) {
			continue
		}
		if e.link != "" {
			source = e.link
		}
		g := launch.Graft{Users: in.users, Mounts: in.mounts, Dir: dir, Name: name, Old: shown[name].info, New: e.info, Source: source}
		if failed := g.Apply(); err == nil {
			err = failed
		}
	}
	return err
}
