package names

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// maxNames is how many names one caller may look up while it runs: half of the range.
const maxNames = 1 << 15

var errBookFull = fmt.Errorf("the instance has looked up %d names since its start, which is the limit", maxNames)

// book holds the addresses that one caller was told. Programs keep addresses for ever, so an entry is in
// the file before it is in an answer, and never changes. The file needs no fsync: no program outlives the
// kernel's cache. Its methods may be called from several goroutines.
type book struct {
	path string

	mu      sync.Mutex
	removed bool
	size    int64 // of the file's whole lines
	byName  map[api.Ref]netip.Addr
	byAddr  map[netip.Addr]api.Ref
}

// openBook reads the file of a book, which need not exist. It ignores a last line that is cut off.
func openBook(path string) (*book, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read addresses: %w", err)
	}
	b := &book{path: path, byName: map[api.Ref]netip.Addr{}, byAddr: map[netip.Addr]api.Ref{}}
	for line := range strings.Lines(string(text)) {
		entry, whole := strings.CutSuffix(line, "\n")
		if !whole {
			break
		}
		b.size += int64(len(line))
		address, host, _ := strings.Cut(entry, " ")
		addr, err := netip.ParseAddr(address)
		if q, ok := parseName(host + "."); ok && err == nil {
			b.byName[q.to], b.byAddr[addr] = addr, q.to
		}
	}
	return b, nil
}

// address returns the address of a name. It follows from the name unless two collide, so that most
// addresses are the same for all callers and after a restart.
func (b *book) address(to api.Ref) (netip.Addr, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if addr, ok := b.byName[to]; ok {
		return addr, nil
	}
	if len(b.byAddr) >= maxNames {
		return netip.Addr{}, errBookFull
	}
	addr := b.free(Host(to))
	if err := b.write(addr.String() + " " + Host(to) + "\n"); err != nil {
		return netip.Addr{}, fmt.Errorf("keep its address: %w", err)
	}
	b.byName[to], b.byAddr[addr] = addr, to
	return addr, nil
}

// free returns an unused address. It leaves out the first 256, which are ten's own, and those that end
// in 0 or 255, which some programs refuse.
func (b *book) free(host string) netip.Addr {
	h := fnv.New32a()
	_, _ = h.Write([]byte(host)) // never fails
	raw := network.Names.Addr().As4()
	for n := uint16(h.Sum32()>>16 ^ h.Sum32()); ; n += 257 { // an odd step visits every address
		binary.BigEndian.PutUint16(raw[2:], n)
		addr := netip.AddrFrom4(raw)
		if _, taken := b.byAddr[addr]; !taken && raw[2] != 0 && raw[3] != 0 && raw[3] != 255 {
			return addr
		}
	}
}

// write puts a line after the last whole one, over what a failed write has left.
func (b *book) write(line string) error {
	if b.removed {
		return fs.ErrClosed
	}
	if b.size == 0 {
		if err := os.MkdirAll(filepath.Dir(b.path), 0o700); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(b.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt([]byte(line), b.size); err == nil {
		b.size += int64(len(line))
	}
	_ = f.Close() // the line is in the kernel's cache
	return err
}

// remove removes the file. The book gives out no new address afterwards.
func (b *book) remove() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.removed = true; b.size > 0 {
		_ = os.Remove(b.path) // the next start tries again
	}
}

// name returns the name that has an address.
func (b *book) name(addr netip.Addr) (api.Ref, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	to, ok := b.byAddr[addr]
	return to, ok
}
