package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// spares is how many networks are kept ready: making one takes about as long as a whole wake.
	spares = 4
	// refillAfter keeps the making of the next spare from competing with the wake that took the last.
	refillAfter = 50 * time.Millisecond
	// checkEvery is how soon the rules follow a new server or interface. A change of nftables is seen at once.
	checkEvery = 2 * time.Second
	// checkPause bounds what it costs if another program keeps changing nftables.
	checkPause = 20 * time.Millisecond
)

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Prepare writes the node's rules, and from then on keeps them and some spare networks. Whatever needs
// it calls it. An early call keeps the cost from the first wake.
func (m *Manager) Prepare() error {
	if m.sound.Load() {
		return nil
	}
	if err := Permitted(); err != nil {
		return err
	}
	return m.check()
}

// check writes the rules if they are missing or out of date. No network is handed out while that fails.
//
//nolint:contextcheck // the rules are the manager's, whoever needs them first
func (m *Manager) check() error {
	p := policy{group: m.group, neighbours: m.cfg.Addresses}
	if m.cfg.Servers != nil {
		p.servers = slices.DeleteFunc(m.cfg.Servers(m.ctx), func(s netip.AddrPort) bool { return !s.Addr().Is4() })
		slices.SortFunc(p.servers, netip.AddrPort.Compare)
		p.servers = slices.Compact(p.servers)
	}
	m.rules.Lock()
	defer m.rules.Unlock()
	if m.ctx.Err() != nil {
		return errReleased
	}
	if !m.tending {
		if err := os.WriteFile(m.cfg.File, []byte(m.firewall.table+"\n"), 0o600); err != nil {
			return fmt.Errorf("note nftables table: %w", err)
		}
		changes, err := openChanges()
		if err != nil {
			return err
		}
		m.tending = true
		m.wg.Go(func() { m.keepRules(changes) })
		m.wg.Go(m.keepSpares)
		m.wg.Go(func() {
			for _, c := range obstacles(m.ctx, m.cfg.Addresses) {
				m.cfg.Logger.Warn(c.Detail, "fix", c.Fix)
			}
		})
		signal(m.taken)
	}
	err := m.firewall.ensure(p)
	m.sound.Store(err == nil)
	return err
}

// keepRules checks the rules after each change of nftables, and at intervals.
func (m *Manager) keepRules(changes *os.File) {
	changed := make(chan struct{}, 1)
	defer changes.Close() //nolint:errcheck // only read from
	m.wg.Go(func() {
		for {
			// What has changed does not matter, so messages may be cut or lost.
			if _, err := changes.Read(make([]byte, 1)); err != nil && !errors.Is(err, unix.ENOBUFS) {
				return
			}
			signal(changed)
		}
	})
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for failing := false; pause(m.ctx, checkPause); {
		select {
		case <-changed:
		case <-tick.C:
		case <-m.ctx.Done():
		}
		err := m.check()
		if err != nil && !failing && m.ctx.Err() == nil {
			m.cfg.Logger.Error("rules for private networks not written: no such instance starts until they are", "error", err)
		}
		failing = err != nil
	}
}

// keepSpares replaces the spare networks that are taken.
func (m *Manager) keepSpares() {
	for {
		select {
		case <-m.taken:
		case <-m.ctx.Done():
			return
		}
		for ok := pause(m.ctx, refillAfter); ok && len(m.spares) < spares; ok = m.ctx.Err() == nil {
			n, err := m.build()
			if err != nil {
				break // the next start tries for itself, and tells why
			}
			m.spares <- n
		}
	}
}

// pause waits, and reports whether ctx still lasts.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Permitted returns an error unless this process has the privileges to make private networks. It tries nothing.
func Permitted() error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	if err := unix.Capget(&header, &data[0]); err != nil || data[0].Effective&needed != needed {
		return errors.New("ten must run as root, with CAP_SYS_ADMIN and CAP_NET_ADMIN")
	}
	return nil
}
