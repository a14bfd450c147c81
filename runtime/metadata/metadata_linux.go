package metadata

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"runtime"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Users is a range of user ids, First and Last included.
type Users struct{ First, Last uint32 }

// Addresses returns where clouds answer their machines. Names are resolved at some of them too,
// so that only the port for HTTP is closed.
func Addresses() []netip.Addr {
	return []netip.Addr{
		netip.MustParseAddr("169.254.169.254"),
		netip.MustParseAddr("169.254.170.2"),   // the credentials of a container, at Amazon
		netip.MustParseAddr("168.63.129.16"),   // at Microsoft, besides
		netip.MustParseAddr("100.100.100.200"), // at Alibaba
		netip.MustParseAddr("fd00:ec2::254"),
	}
}

const (
	httpPort = 80
	// priority is before what routes packets anywhere but to this machine itself.
	priority = 1690
)

// rules returns the rules that close the addresses for the users, one for each address. The kernel
// then refuses a connection with EACCES.
func rules(users Users, addresses []netip.Addr) (out []*netlink.Rule) {
	for _, a := range addresses {
		r := netlink.NewRule()
		r.Family = netlink.FAMILY_V4
		if a.Is6() {
			r.Family = netlink.FAMILY_V6
		}
		r.Priority, r.Type, r.IPProto = priority, unix.RTN_PROHIBIT, unix.IPPROTO_TCP
		r.Dst = &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
		r.Dport = netlink.NewRulePortRange(httpPort, httpPort)
		r.UIDRange = netlink.NewRuleUIDRange(users.First, users.Last)
		out = append(out, r)
	}
	return out
}

// Close closes the addresses for the users. It may be called again: others may have removed the
// rules.
func Close(users Users, addresses []netip.Addr) error {
	return each(users, addresses, netlink.RuleAdd, fs.ErrExist)
}

// Open takes back what Close has done.
func Open(users Users, addresses []netip.Addr) error {
	return each(users, addresses, netlink.RuleDel, fs.ErrNotExist)
}

// each calls do with every rule. done is do's error for a rule that needs nothing more. A machine
// without IPv6 needs no rule for it.
func each(users Users, addresses []netip.Addr, do func(*netlink.Rule) error, done error) error {
	for _, r := range rules(users, addresses) {
		err := do(r)
		if err == nil || errors.Is(err, done) || r.Family == netlink.FAMILY_V6 && errors.Is(err, unix.EAFNOSUPPORT) {
			continue
		}
		return fmt.Errorf("change the routing rule for %s: %w", r.Dst.IP, err)
	}
	return nil
}

// Closed reports whether the IPv4 addresses are closed for the users.
func Closed(users Users, addresses []netip.Addr) (bool, error) {
	all, err := netlink.RuleList(netlink.FAMILY_V4)
	if err != nil {
		return false, fmt.Errorf("list routing rules: %w", err)
	}
	for _, r := range rules(users, addresses) {
		if r.Family == netlink.FAMILY_V4 && !slices.ContainsFunc(all, func(have netlink.Rule) bool {
			return have.Priority == priority && have.Dst != nil && have.Dst.IP.Equal(r.Dst.IP) && have.UIDRange != nil && *have.UIDRange == *r.UIDRange
		}) {
			return false, nil
		}
	}
	return true, nil
}

// Try reports why this process can't close addresses, in a network of its own.
func Try(users Users, addresses []netip.Addr) error {
	failed := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // for ever: the thread ends with this, and its network too
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			err = Close(users, addresses)
		}
		failed <- err
	}()
	return <-failed
}
