package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/metadata"
)

const (
	// linkPrefix and the address make the name of a veth on the node. The kernel refuses a second
	// interface of a name, so all tens of a machine share the addresses without a lock.
	linkPrefix = "ten-"
	insideLink = "eth0"
	loopback   = 1 // the index of lo
	usualMTU   = 1500
)

// Both ends know each other's hardware address for good: the kernel keeps only 1,024 learned ones for
// all namespaces together.
var nodeMAC, insideMAC = net.HardwareAddr{2, 't', 'e', 'n', 0, 1}, net.HardwareAddr{2, 't', 'e', 'n', 0, 2}

func number(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// sysctl changes a setting of the thread's network namespace.
func sysctl(name, value string) error {
	return os.WriteFile("/proc/sys/net/"+name, []byte(value), 0) //nolint:gosec // the file exists
}

// withoutIPv6 keeps an interface from getting a link-local address. A kernel may have no IPv6 at all.
func withoutIPv6(link string) error {
	if err := sysctl("ipv6/conf/"+link+"/disable_ipv6", "1"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// closedRanges returns the addresses that no program reaches.
func closedRanges(neighbours netip.Prefix) []netip.Prefix {
	all := []netip.Prefix{neighbours, linkLocal}
	for _, a := range metadata.Addresses() {
		if a.Is4() && !linkLocal.Contains(a) {
			all = append(all, single(a))
		}
	}
	return all
}

// outwardMTU returns the smallest MTU of the node's ways to the internet, and at most the usual one.
func outwardMTU() int {
	mtu := usualMTU
	routes, _ := netlink.RouteGet(net.IPv4(192, 0, 2, 1)) // only asks the kernel; a node may have no way out
	for _, r := range routes {
		if link, err := netlink.LinkByIndex(r.LinkIndex); err == nil {
			mtu = min(mtu, link.Attrs().MTU)
		}
		if r.MTU > 0 {
			mtu = min(mtu, r.MTU)
		}
	}
	return mtu
}

// connect joins a namespace to the node. The error wraps fs.ErrExist if the address is taken.
func connect(namespace *os.File, address netip.Addr, group uint32) error {
	link := netlink.NewVeth(netlink.NewLinkAttrs())
	link.Name, link.Group, link.MTU = fmt.Sprintf("%s%08x", linkPrefix, number(address)), group, outwardMTU()
	link.HardwareAddr, link.NumTxQueues, link.NumRxQueues = nodeMAC, 1, 1
	link.PeerName, link.PeerHardwareAddr, link.PeerNamespace = insideLink, insideMAC, netlink.NsFd(namespace.Fd())
	if err := netlink.LinkAdd(link); err != nil {
		return fmt.Errorf("make veth pair: %w", err)
	}
	err := errors.Join(withoutIPv6(link.Name), sysctl("ipv4/conf/"+link.Name+"/forwarding", "1"), netlink.LinkSetUp(link))
	if err == nil {
		err = errors.Join(
			netlink.NeighAdd(&netlink.Neigh{LinkIndex: link.Index, State: netlink.NUD_PERMANENT, IP: address.AsSlice(), HardwareAddr: insideMAC}),
			netlink.RouteAdd(&netlink.Route{LinkIndex: link.Index, Dst: ipNet(single(address)), Scope: netlink.SCOPE_LINK}),
		)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("set up %s: %w", link.Name, err), netlink.LinkDel(link))
	}
	return nil
}

// furnish sets up the inside of a connected namespace, in which the thread is.
func furnish(address netip.Addr, neighbours netip.Prefix) error {
	link, err := netlink.LinkByName(insideLink)
	if err != nil {
		return fmt.Errorf("find %s: %w", insideLink, err)
	}
	index := link.Attrs().Index
	if err := errors.Join(
		withoutIPv6(insideLink),
		sysctl("ipv4/ip_unprivileged_port_start", "0"),
		netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}}),
		netlink.LinkSetUp(link),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: ipNet(single(address))}),
		netlink.NeighAdd(&netlink.Neigh{LinkIndex: index, State: netlink.NUD_PERMANENT, IP: gateway.AsSlice(), HardwareAddr: nodeMAC}),
	); err != nil {
		return fmt.Errorf("set up interfaces: %w", err)
	}
	_ = sysctl("ipv4/ping_group_range", "0 2147483647") // refused in a user namespace; only ping needs it
	local := func(p netip.Prefix, from net.IP) *netlink.Route {
		return &netlink.Route{LinkIndex: loopback, Dst: ipNet(p), Src: from, Type: unix.RTN_LOCAL, Table: unix.RT_TABLE_LOCAL, Scope: netlink.SCOPE_HOST}
	}
	for _, a := range []netip.Addr{source6, streamSource6} {
		_ = netlink.RouteAdd(local(single(a), nil)) // fails only where nothing can listen on IPv6
	}
	routes := []*netlink.Route{
		{LinkIndex: index, Gw: gateway.AsSlice(), Flags: int(netlink.FLAG_ONLINK)},
		local(single(Source), nil), local(single(StreamSource), nil), local(Names, address.AsSlice()),
	}
	for _, p := range closedRanges(neighbours) {
		routes = append(routes, &netlink.Route{Dst: ipNet(p), Type: unix.RTN_PROHIBIT})
	}
	for _, r := range routes {
		if err := netlink.RouteAdd(r); err != nil {
			return fmt.Errorf("add route to %v: %w", r.Dst, err)
		}
	}
	return writeInsideRules()
}

// hasAddress returns an error unless the thread's namespace is the private network with that address.
func hasAddress(address netip.Addr) error {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return fmt.Errorf("list addresses: %w", err)
	}
	for _, a := range all {
		if a.Label == insideLink && a.IP.Equal(address.AsSlice()) {
			return nil
		}
	}
	return fmt.Errorf("its network does not have the address %s", address)
}
