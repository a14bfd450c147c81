package metadata

import (
	"net/netip"
	"slices"
	"strings"
)

// further are more addresses at which clouds hand out credentials: Amazon's pods, Google, Oracle,
// Scaleway, Tencent, OpenStack and Akamai.
const further = `169.254.170.23 fd00:ec2::23 fd20:ce::254 192.0.0.192 fd00:c1::a9fe:a9fe
	169.254.42.42 fd00:42::42 169.254.0.23 fe80::a9fe:a9fe fd00:a9fe:a9fe::1`

// Is reports whether a connection to an address would reach a cloud's metadata.
func Is(addr netip.Addr) bool {
	addr = Reached(addr)
	return slices.Contains(Addresses(), addr) || slices.Contains(strings.Fields(further), addr.String())
}

// Reached returns the IPv4 address that an IPv6 address stands for, or else the address without its zone.
func Reached(addr netip.Addr) netip.Addr {
	a := addr.WithZone("").Unmap()
	switch b := a.As16(); {
	case netip.MustParsePrefix("64:ff9b::/96").Contains(a): // NAT64
		return netip.AddrFrom4([4]byte(b[12:]))
	case netip.MustParsePrefix("2002::/16").Contains(a): // 6to4
		return netip.AddrFrom4([4]byte(b[2:6]))
	default:
		return a
	}
}
