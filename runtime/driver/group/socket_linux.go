//go:build amd64 || arm64

package group

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

var _ driver.SocketOwner = (*process)(nil)

// OwnsSocket implements driver.SocketOwner. It looks for the socket in the process and its
// descendants. Some of those may have lost their parents: so it looks at the other processes, too,
// that are in the group or carry the start in their environment.
func (p *process) OwnsSocket(inode uint64) (owned bool, holder int) {
	s := search{link: "socket:[" + strconv.FormatUint(inode, 10) + "]", seen: make(map[int]bool), left: mostLinks}
	if s.tree(p.handle.PID) {
		return true, 0
	}
	s.left = mostLinks
	for pid := range processes() {
		if s.seen[pid] {
			continue
		}
		held, hidden := s.heldBy(pid)
		switch {
		case !held && !hidden:
		case p.belongs(pid):
			if held {
				return true, 0
			}
			s.hidden = true
		case held:
			holder = pid
		}
	}
	// A process may hide what it has, if only because it is about to end. It gets the benefit of the
	// doubt where nobody else is seen to have the socket.
	return s.hidden && holder == 0, holder
}

// belongs reports whether a process that descends from nobody here is one of ours.
func (p *process) belongs(pid int) bool {
	st, err := readStat(pid)
	return err == nil && st.Group == p.handle.PID || hasStart(pid, p.handle.Start)
}

// search looks for one socket among processes.
type search struct {
	link   string // what a descriptor of it reads as
	seen   map[int]bool
	open   map[string]bool // gathers the sockets that are open, unless it is nil
	hidden bool            // one of ours does not show its descriptors
	left   int             // how many more are looked at
}

// mostLinks descriptors take some tenths of a second. A program that has more open before it accepts
// the first connection means to keep ten busy, and counts as one that hides them.
const mostLinks = 1 << 18

// tree looks at a process and all of its descendants.
func (s *search) tree(root int) (found bool) {
	for queue := []int{root}; len(queue) > 0; {
		pid := queue[0]
		queue = queue[1:]
		if s.seen[pid] {
			continue
		}
		s.seen[pid] = true
		held, hidden := s.heldBy(pid)
		if held {
			return true
		}
		s.hidden = s.hidden || hidden
		queue = append(queue, Children(pid)...)
	}
	return false
}

// heldBy reports whether a process has the socket open. hidden says that it does not show its
// descriptors. A process that has ended does not show them either, but has none.
func (s *search) heldBy(pid int) (held, hidden bool) {
	dir := "/proc/" + strconv.Itoa(pid) + "/fd"
	f, err := patiently(func() (*os.File, error) { return os.Open(dir) })
	if err != nil {
		st, gone := readStat(pid)
		return false, errors.Is(err, fs.ErrPermission) && gone == nil && !st.Ended()
	}
	defer f.Close() //nolint:errcheck // only read from
	for {
		names, err := f.Readdirnames(512)
		if s.left -= len(names); s.left < 0 {
			return false, true
		}
		for _, name := range names {
			switch link, err := os.Readlink(dir + "/" + name); {
			case link == s.link:
				return true, false
			case errors.Is(err, fs.ErrPermission):
				hidden = true
			case s.open != nil && strings.HasPrefix(link, "socket:["):
				s.open[link] = true
			}
		}
		if err != nil {
			return false, hidden || errors.Is(err, fs.ErrPermission)
		}
	}
}

// Children returns the processes that the threads of a process have started; none on a
// kernel that does not tell.
func Children(pid int) []int {
	tasks := "/proc/" + strconv.Itoa(pid) + "/task"
	threads, err := os.ReadDir(tasks)
	if err != nil {
		return nil
	}
	var all []int
	for _, thread := range threads {
		b, err := os.ReadFile(tasks + "/" + thread.Name() + "/children")
		if err != nil {
			continue
		}
		for _, field := range bytes.Fields(b) {
			if pid, err := strconv.Atoi(string(field)); err == nil {
				all = append(all, pid)
			}
		}
	}
	return all
}
