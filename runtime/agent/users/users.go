// Package users gives each instance a user of its own on its node.
package users

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// The users of instances are a part of the range that systemd's list of users leaves to
// nobody (UIDS-GIDS: 1879048192 to 2147483647).
const (
	firstUser = 1_900_000_000
	userCount = 10_000_000
	// userBlock users are noted as given at a time, so that a start seldom writes.
	userBlock = 1024
)

// Range returns the first and the last user that an instance can have.
func Range() (first, last uint32) { return firstUser, firstUser + userCount - 1 }

// Users gives out users. The owner of an instance's data directory is the instance's user.
// The numbers go round: none comes again before all others had their turn, nor while it
// owns data.
type Users struct {
	data *os.Root
	note string // the file that says how many have been given
	from int    // where the numbers of this data directory begin: there may be others on the machine
	none bool   // this machine is a container that has no such users

	mu          sync.Mutex
	given, upTo uint64       // since ever; as noted
	taken       map[int]bool // who owns data, once the numbers have gone round
}

// Open reads from runDir which users were given to the instances that have their data below
// data, which is the directory dataDir.
func Open(runDir string, data *os.Root, dataDir string) (*Users, error) {
	h := fnv.New32a()
	_, _ = h.Write([]byte(dataDir)) // never fails
	u := &Users{data: data, note: filepath.Join(runDir, "users"), from: int(h.Sum32() % userCount)}
	there, err := os.ReadFile("/proc/self/uid_map")
	if err != nil {
		return nil, fmt.Errorf("read which users there are: %w", err)
	}
	u.none = !mapped(string(there))
	b, err := os.ReadFile(u.note)
	if errors.Is(err, fs.ErrNotExist) {
		return u, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read which users were given: %w", err)
	}
	if len(b) != 8 { // lost in a power cut: as after a whole round, who owns data keeps his number
		u.given, u.upTo = userCount, userCount
		return u, nil
	}
	u.given = binary.BigEndian.Uint64(b)
	u.upTo = u.given
	return u, nil
}

// mapped reports whether a file like /proc/self/uid_map has all the users of instances.
func mapped(text string) bool {
	for line := range strings.Lines(text) {
		var inside, outside, count int64
		if _, err := fmt.Sscan(line, &inside, &outside, &count); err == nil && inside <= firstUser && inside+count >= firstUser+userCount {
			return true
		}
	}
	return false
}

// Disown takes an instance's data from its user, because it runs as ten's from now on. When it
// is to have a user again, [Users.Own] gives all that is in there to a new one.
func (u *Users) Disown(data string) error {
	info, err := u.data.Lstat(data)
	if err == nil && isOurs(ownerOf(info)) && os.Geteuid() == 0 {
		err = u.data.Lchown(data, 0, 0)
	}
	if err != nil {
		return fmt.Errorf("take data from its user: %w", err)
	}
	return nil
}

// Own returns the user of an instance, and makes it the owner of the instance's data, a path
// below the data directory, and of another directory. 0 is ten's user, where there are no others.
func (u *Users) Own(data, other string) (uid int, err error) {
	if u.none {
		return 0, nil
	}
	info, err := u.data.Lstat(data)
	if err != nil {
		return 0, fmt.Errorf("find user: %w", err)
	}
	if uid = ownerOf(info); !isOurs(uid) {
		if uid, err = u.take(); err != nil {
			return 0, err
		}
		if err := u.give(data, uid); err != nil {
			return 0, err
		}
	}
	if err := os.Lchown(other, uid, uid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("give socket directory to user %d: %w", uid, err)
	}
	return uid, nil
}

func isOurs(uid int) bool { return firstUser <= uid && uid < firstUser+userCount }

func ownerOf(info fs.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Uid)
	}
	return 0
}

// give makes a user the owner of all that is in a directory, and of the directory last: after a
// kill before that, the next start does it again.
func (u *Users) give(dir string, uid int) error {
	err := tree.Walk(u.data, dir, func(e tree.Entry, err error) error {
		if err != nil || e.Path == dir {
			return err
		}
		return e.Dir.Lchown(e.Name, uid, uid)
	})
	if err == nil {
		err = u.data.Lchown(dir, uid, uid)
	}
	if err != nil {
		return fmt.Errorf("give data to user %d: %w", uid, err)
	}
	return nil
}

// take returns a user that nobody has.
func (u *Users) take() (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for {
		if u.given == u.upTo {
			if err := u.reserve(); err != nil {
				return 0, err
			}
		}
		uid := firstUser + (u.from+int(u.given%userCount))%userCount //nolint:gosec // below userCount
		u.given++
		if !u.taken[uid] {
			return uid, nil
		}
	}
}

// reserve notes the next block as given, before any of it is.
func (u *Users) reserve() error {
	if u.given >= userCount {
		owners, err := u.owners()
		if err != nil {
			return fmt.Errorf("find free user: %w", err)
		}
		u.taken = owners
	}
	next := binary.BigEndian.AppendUint64(nil, u.upTo+userBlock)
	if err := durable.WriteFile(u.note, next, 0o600); err != nil {
		return fmt.Errorf("note which users were given: %w", err)
	}
	u.upTo += userBlock
	return nil
}

// owners returns who owns the data of any instance.
func (u *Users) owners() (map[int]bool, error) {
	out := make(map[int]bool)
	services, err := fs.ReadDir(u.data.FS(), ".")
	for _, s := range services {
		if err != nil || !s.IsDir() {
			continue
		}
		var instances []fs.DirEntry
		instances, err = os.ReadDir(filepath.Join(u.data.Name(), s.Name()))
		for _, i := range instances {
			if info, err := i.Info(); err == nil {
				out[ownerOf(info)] = true
			}
		}
	}
	return out, err
}
