package network

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/google/nftables"
	mdnetlink "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// byTen is what ten writes to turn an interface's forwarding on. The kernel takes any number but 0 for
// yes, so every ten can tell later who did it. Whoever turns forwarding on for the machine writes 1
// over it, and ten then leaves the interface alone.
const byTen = "2"

// firewall is one ten's table on the node. It is for one goroutine at a time.
type firewall struct {
	table   string
	written *policy
}

// roomy lets a transaction with the rules for a large cluster, and its answers, pass the socket.
func roomy(c *mdnetlink.Conn) error {
	const room = 8 << 20
	return errors.Join(c.SetReadBuffer(room), c.SetWriteBuffer(room))
}

// ensure makes the node's rules those of p, and then lets the node's interfaces forward the answers.
func (f *firewall) ensure(p policy) error {
	links, err := addressedLinks()
	if err != nil {
		return err
	}
	off := slices.DeleteFunc(links, func(name string) bool { return forwarding(name) != "0" })
	on, err := forwardingByTen()
	if err != nil {
		return err
	}
	p.guarded = slices.Sorted(slices.Values(append(on, off...)))
	if chains := p.chains(); !reflect.DeepEqual(f.written, &p) || !f.intact(chains) {
		if err := writeTable(f.table, true, chains); err != nil {
			return err
		}
		f.written = &p
	}
	return setForwarding(off, byTen)
}

// intact reports whether the table still has all its rules.
func (f *firewall) intact(chains []chain) bool {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return false
	}
	defer c.CloseLasting() //nolint:errcheck // only read from
	return !slices.ContainsFunc(chains, func(ch chain) bool {
		rules, err := c.GetRules(tableOf(f.table), &ch.Chain)
		return err != nil || len(rules) != len(ch.rules)
	})
}

// remove removes the table. The last ten of the machine turns off the forwarding that tens have turned on.
func (f *firewall) remove() error {
	c, err := nftables.New()
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	tables, err := c.ListTablesOfFamily(nftables.TableFamilyIPv4)
	if err != nil {
		return fmt.Errorf("list nftables tables: %w", err)
	}
	if !slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name != f.table && strings.HasPrefix(t.Name, tablePrefix) }) {
		links, err := forwardingByTen()
		if err == nil {
			err = setForwarding(links, "0")
		}
		if err != nil {
			return err
		}
	}
	f.written = nil
	c.DelTable(c.AddTable(tableOf(f.table))) // the table may be gone already
	if err := c.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", f.table, err)
	}
	return nil
}

// forwardingByTen returns the interfaces that forward only because a ten has turned that on.
func forwardingByTen() (names []string, err error) {
	all, err := os.ReadDir("/proc/sys/net/ipv4/conf")
	if err != nil {
		return nil, fmt.Errorf("list the node's interfaces: %w", err)
	}
	for _, e := range all {
		if !strings.HasPrefix(e.Name(), linkPrefix) && forwarding(e.Name()) == byTen {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// addressedLinks returns the interfaces on which answers may arrive.
func addressedLinks() ([]string, error) {
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	for try := 0; errors.Is(err, netlink.ErrDumpInterrupted) && try < 10; try++ {
		addresses, err = netlink.AddrList(nil, netlink.FAMILY_V4)
	}
	if err != nil {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	var names []string
	for _, a := range addresses {
		if name, _, _ := strings.Cut(a.Label, ":"); a.LinkIndex != loopback {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// forwarding returns an interface's setting; "" if the interface is gone.
func forwarding(link string) string {
	b, _ := os.ReadFile("/proc/sys/net/ipv4/conf/" + link + "/forwarding")
	return strings.TrimSpace(string(b))
}

func setForwarding(links []string, value string) error {
	for _, name := range links {
		if err := sysctl("ipv4/conf/"+name+"/forwarding", value); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set forwarding: %w", err)
		}
	}
	return nil
}

// openChanges returns a socket that can be read whenever the node's nftables change.
func openChanges() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf("watch nftables: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)}); err != nil {
		return nil, errors.Join(fmt.Errorf("watch nftables: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "nftables"), nil
}
