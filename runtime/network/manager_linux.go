package network

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
)

// Config is what a Manager is made of.
type Config struct {
	// File exists while the node has rules of this ten. Its path tells the tens of a machine apart.
	File string
	// Addresses is where networks get their addresses; the zero value means [DefaultAddresses].
	Addresses netip.Prefix
	// Servers returns the ports of other servers that are closed to programs. It may be nil.
	Servers func(context.Context) []netip.AddrPort
	// Serve is told of each network before a program starts in it, and of each that is adopted. It is on
	// the path of a wake, and must not wait. It may be nil.
	Serve func(*Network)
	// Inherit gives an adopted network the listeners that the last ten had there, and reports whether it
	// has. It may be nil.
	Inherit func(*Network) bool
	Logger  *slog.Logger // nil means none
}

// Manager has the private networks of one ten. It does nothing to the machine before the first is needed.
type Manager struct {
	cfg   Config
	group uint32        // of its veths, by which its rules know them
	next  atomic.Uint32 // counts through the addresses, so that a freed one comes last

	//nolint:containedctx // the life of the goroutines that the manager owns
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	spares chan *Network
	taken  chan struct{} // a spare is missing

	rules    sync.Mutex
	firewall firewall
	tending  bool
	sound    atomic.Bool // the node has the rules
	strays   atomic.Bool // a program may run that was not adopted, and needs them

	mu       sync.Mutex
	released bool
	programs map[api.Ref]*Network
	all      map[*Network]struct{}
}

// New returns a Manager.
//
//nolint:contextcheck // it lasts until Release
func New(cfg Config) *Manager {
	cfg.Addresses = cmp.Or(cfg.Addresses, DefaultAddresses).Masked()
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	group := crc32.ChecksumIEEE([]byte(cfg.File))>>2 | 1<<30 // far from the small numbers that people give
	m := &Manager{
		cfg: cfg, group: group, firewall: firewall{table: fmt.Sprintf("%s%08x", tablePrefix, group)},
		spares: make(chan *Network, spares), taken: make(chan struct{}, 1),
		programs: make(map[api.Ref]*Network), all: make(map[*Network]struct{}),
	}
	m.next.Store(rand.Uint32()) //nolint:gosec // spreads, protects nothing
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Open returns a new network for an instance's program. The caller calls [Manager.End].
func (m *Manager) Open(ref api.Ref) (*Network, error) { return m.open(ref, true) }

// Join returns the network for a command: that of the instance's program, or else a new one. The caller
// calls [Manager.Leave].
func (m *Manager) Join(ref api.Ref) (*Network, error) {
	m.mu.Lock()
	n := m.programs[ref]
	if n != nil {
		n.users++
	}
	m.mu.Unlock()
	if n != nil {
		return n, nil
	}
	return m.open(ref, false)
}

func (m *Manager) open(ref api.Ref, program bool) (n *Network, err error) {
	if err = m.Prepare(); err == nil {
		select {
		case n = <-m.spares:
		default:
			n, err = m.build()
		}
		signal(m.taken)
	}
	if err != nil {
		return nil, fmt.Errorf(`make private network: %w; 'ten doctor' says more, and network = "host" needs none`, err)
	}
	return n, m.admit(n, ref, program)
}

// build makes a network for nobody yet.
func (m *Manager) build() (*Network, error) {
	file, err := newNamespace()
	if err != nil {
		return nil, err
	}
	n := &Network{file: file, done: make(chan struct{})}
	if n.Address, err = m.connect(file); err == nil {
		err = n.Do(func() error {
			if err := furnish(n.Address, m.cfg.Addresses); err != nil || m.cfg.Serve == nil {
				return err
			}
			return n.listen()
		})
	}
	if err != nil {
		n.free()
		return nil, err
	}
	n.ID = fmt.Sprintf("%08x%012x", number(n.Address), rand.Uint64()>>16) //nolint:gosec // unique, and no secret
	return n, nil
}

// connect joins a namespace to the node under the next free address.
func (m *Manager) connect(namespace *os.File) (netip.Addr, error) {
	usable := uint32(1)<<(32-m.cfg.Addresses.Bits()) - 2
	for range usable {
		own := number(m.cfg.Addresses.Addr()) + 1 + m.next.Add(1)%usable
		address := netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, own)))
		if err := connect(namespace, address, m.group); !errors.Is(err, fs.ErrExist) {
			return address, err
		}
	}
	return netip.Addr{}, fmt.Errorf("every address of %s is taken: set a larger range as private_addresses", m.cfg.Addresses)
}

// Adopt returns the network of that ID, in which a process of an earlier ten runs. The caller calls
// [Manager.End].
func (m *Manager) Adopt(ref api.Ref, id string, pid int) (*Network, error) {
	if err := m.Prepare(); err != nil { // the program runs anyway, and the rules are tried again
		m.cfg.Logger.Error("rules for private networks not written", "error", err)
	}
	n, err := find(id, pid)
	if err != nil {
		m.strays.Store(true)
		return nil, err
	}
	if m.cfg.Serve != nil && (m.cfg.Inherit == nil || !m.cfg.Inherit(n)) {
		if err := n.Do(n.listen); err != nil {
			m.cfg.Logger.Error("an instance resolves no names until it is restarted", "instance", ref, "error", err)
		}
	}
	return n, m.admit(n, ref, true)
}

// find opens the network of a process, which must be the one of that ID.
func find(id string, pid int) (*Network, error) {
	raw, err := hex.DecodeString(id)
	if err != nil || len(raw) < 4 {
		return nil, fmt.Errorf("adopt private network: %q is no id", id)
	}
	n := &Network{ID: id, Address: netip.AddrFrom4([4]byte(raw)), done: make(chan struct{})}
	if n.file, err = os.Open(fmt.Sprintf("/proc/%d/ns/net", pid)); err != nil {
		return nil, fmt.Errorf("adopt private network: %w", err)
	}
	if err := n.Do(func() error { return hasAddress(n.Address) }); err != nil { // the pid may be another's by now
		n.free()
		return nil, fmt.Errorf("adopt private network of process %d: %w", pid, err)
	}
	return n, nil
}

var errReleased = errors.New("open private network: the node is closing")

// admit gives a network to an instance.
func (m *Manager) admit(n *Network, ref api.Ref, program bool) error {
	n.Ref, n.users = ref, 1
	m.mu.Lock()
	if m.released {
		m.mu.Unlock()
		n.free()
		return errReleased
	}
	if m.all[n] = struct{}{}; program {
		m.programs[ref], n.forget = n, api.DialPrivate(n.ID, n.dial)
	}
	m.mu.Unlock()
	if n.Calls != nil {
		m.cfg.Serve(n)
	}
	return nil
}

// End says that the program of a network has ended. Its endpoints lead nowhere from now on. Commands
// that have joined keep the network.
func (m *Manager) End(n *Network) {
	n.forget()
	m.mu.Lock()
	if m.programs[n.Ref] == n {
		delete(m.programs, n.Ref)
	}
	m.mu.Unlock()
	m.Leave(n)
}

// Leave says that a command has ended.
func (m *Manager) Leave(n *Network) {
	m.mu.Lock()
	n.users--
	last := n.users == 0
	if last {
		delete(m.all, n)
	}
	m.mu.Unlock()
	if last {
		n.free()
	}
}

// Release leaves the networks to the next ten. Their endpoints can be dialled until Close. If there is no
// network and tidy is set, the rules are removed from the node. tidy says that every running program was
// adopted.
func (m *Manager) Release(tidy bool) error {
	m.rules.Lock()
	m.cancel()
	m.rules.Unlock()
	m.wg.Wait()
	for len(m.spares) > 0 {
		(<-m.spares).free()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	again := m.released
	m.released = true
	for n := range m.all {
		n.stopListening()
	}
	if _, err := os.Stat(m.cfg.File); err != nil || again || !tidy || m.strays.Load() || len(m.all) > 0 {
		return nil //nolint:nilerr // without the file there are no rules
	}
	if err := m.firewall.remove(); err != nil {
		return err
	}
	return os.Remove(m.cfg.File)
}

// Close frees all that the manager holds. Programs keep their networks.
func (m *Manager) Close() {
	_ = m.Release(false) // only tidying can fail
	m.mu.Lock()
	defer m.mu.Unlock()
	for n := range m.all {
		n.free()
	}
}
