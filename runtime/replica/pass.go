package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/tree"
)

// program is what the directory's program does during a pass.
type program int

const (
	absent program = iota
	running
	frozen
)

// postponeBytes is how much of the files in use a first pass leaves out. The pass that follows has to
// read them anyway.
const postponeBytes = 16 << 20

// pass goes through the tree once, and replaces the entries of its capture.
type pass struct {
	*capture
	program     program
	mayPostpone int64
	repack      map[*pack]bool // pages in these count as changed

	found     map[string]entry
	nameBytes int
	linked    map[inode][]string // the paths of files that have several
	byInode   map[int64]*content // of the former entries; made on demand
	sawChange bool
}

type inode struct{ device, number uint64 }

func (p *pass) run(ctx context.Context) error {
	p.found, p.linked = make(map[string]entry, len(p.entries)), map[inode][]string{}
	err := tree.WalkData(p.root, func(e tree.Entry, err error) error {
		if err == nil {
			err = p.visit(ctx, e)
		} else if errors.Is(err, fs.ErrNotExist) && len(p.found) > 0 && e.Path != "." {
			err = fmt.Errorf("%w: %w", ErrChanged, err)
		}
		if p.program == running && errors.Is(err, ErrChanged) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, paths := range p.linked { // the least path gets the content, whichever the walk found first
		file := p.found[paths[0]]
		file.path = slices.Min(paths)
		for _, path := range paths {
			p.found[path] = entry{kind: kindHardLink, path: path, target: file.path}
		}
		p.found[file.path] = file
	}
	p.entries = make([]entry, 0, len(p.found))
	for _, e := range p.found {
		p.entries = append(p.entries, e)
	}
	slices.SortFunc(p.entries, func(a, b entry) int { return comparePaths(a.path, b.path) })
	p.found, p.linked, p.byInode = nil, nil, nil
	return nil
}

func (p *pass) visit(ctx context.Context, at tree.Entry) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if _, twice := p.found[at.Path]; twice { // a directory that changes may list a name again
		if at.IsDir() {
			return fs.SkipDir
		}
		return nil
	}
	st := at.Sys().(*syscall.Stat_t)
	e := entry{path: at.Path, attrs: attrs{mode: int64(st.Mode & 0o7777), uid: int64(st.Uid), gid: int64(st.Gid)}}
	e.attrs.sec, e.attrs.nsec = st.Mtim.Unix()
	switch at.Mode().Type() {
	case fs.ModeDir:
		e.kind = kindDir
	case fs.ModeSymlink:
		e.kind = kindSymlink
		if e.target, err = at.Dir.Readlink(at.Name); err != nil {
			return readError(at, err)
		}
	case 0:
		e.kind = kindFile
		id := inode{st.Dev, st.Ino}
		if p.linked[id] == nil {
			if e.content, err = p.file(ctx, at); err != nil {
				return err
			}
		}
		if st.Nlink > 1 || e.content == nil {
			p.linked[id] = append(p.linked[id], e.path)
		}
	default: // means something only where it was made
		return nil
	}
	p.found[e.path] = e
	if p.nameBytes += len(e.path) + len(e.target); len(p.found) > maxEntries || p.nameBytes > maxManifest {
		return errTooMany
	}
	return nil
}

// readError wraps [ErrChanged] if the file has been removed or replaced.
func readError(at tree.Entry, err error) error {
	now, gone := at.Dir.Lstat(at.Name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(gone, fs.ErrNotExist) || gone == nil && stampOf(now) != stampOf(at.FileInfo) {
		err = ErrChanged
	}
	return fmt.Errorf("read %.200q: %w", at.Path, err)
}

func stampOf(info fs.FileInfo) stamp {
	st := info.Sys().(*syscall.Stat_t)
	return stamp{int64(st.Ino), st.Size, st.Mtim.Nano(), st.Ctim.Nano()}
}

// file returns a file's content, and reads the file only if it must.
func (p *pass) file(ctx context.Context, at tree.Entry) (*content, error) {
	now := stampOf(at.FileInfo)
	old := p.former(at.Path, now)
	if old.stamp != now {
		p.sawChange = true
	} else if old.settled && !slices.ContainsFunc(old.extents, func(x extent) bool { return p.repack[x.in] }) {
		return old, nil
	}
	if now.size < p.mayPostpone && !p.quiet(now) {
		p.mayPostpone -= now.size
		return old, nil
	}
	f, info, err := openFile(at.Dir, at.Name, at.FileInfo)
	if err != nil {
		return nil, readError(at, err)
	}
	defer f.Close() //nolint:errcheck // only read
	c := &content{size: info.Size(), stamp: stampOf(info)}
	c.settled = p.program != frozen && p.quiet(c.stamp) && settle(f, p.program)
	if err := p.read(ctx, f, c, old); err != nil {
		return nil, err
	}
	if p.program != running {
		if info, err := f.Stat(); err != nil || stampOf(info) != now {
			return nil, readError(at, ErrChanged)
		}
	}
	return c, nil
}

// openFile opens a regular file, and nothing that has taken its place.
func openFile(dir *os.Root, name string, want fs.FileInfo) (*os.File, fs.FileInfo, error) {
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && (!info.Mode().IsRegular() || !os.SameFile(want, info)) {
		err = ErrChanged
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, info, nil
}

// former returns the content to compare a file with. A wrong guess only costs bytes.
func (p *pass) former(path string, now stamp) *content {
	same := find(p.entries, path).content
	if same != nil && same.stamp.inode == now.inode {
		return same
	}
	if p.byInode == nil {
		p.byInode = map[int64]*content{}
		for _, e := range p.entries {
			if e.content != nil {
				p.byInode[e.content.stamp.inode] = e.content
			}
		}
	}
	switch renamed := p.byInode[now.inode]; {
	case renamed != nil && (same == nil || renamed.stamp.modified == now.modified):
		return renamed
	case same != nil:
		return same
	default:
		return &content{}
	}
}

// quiet reports whether a file's last change is so old that the next one gets another time.
func (p *pass) quiet(s stamp) bool {
	age := 20 * time.Millisecond // two ticks of the slowest kernel's clock
	if p.program != absent {
		age = time.Second // a direct write sets the time first, and takes no lock that a reader waits for
	}
	if s.changed%int64(time.Second) == 0 { // the file system may count whole seconds
		age += time.Second
	}
	return p.now().Sub(time.Unix(0, s.changed)) > age
}

// settle makes every later write to a file change its stamp, and reports whether it could. A write
// through mmap does so only if the page is clean, and on tmpfs perhaps never.
func settle(f *os.File, program program) bool {
	var system unix.Statfs_t
	fd := int(f.Fd())
	if unix.Fstatfs(fd, &system) != nil {
		return false
	}
	switch system.Type {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC:
		return program == absent || unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) == nil
	case unix.BTRFS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return program == absent || unix.Fdatasync(fd) == nil
	default:
		return false
	}
}
