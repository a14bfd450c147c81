// Package network gives programs private networks: a network namespace for each, with a way out
// through the node and no way in but ten's own sockets.
//
// DESIGN.md beside this file says why it is built as it is.
package network

import "net/netip"

var (
	// DefaultAddresses is where networks get their addresses, unless [Config.Addresses] is set.
	DefaultAddresses = netip.MustParsePrefix("198.18.0.0/16")
	// Names holds the addresses that stand for names. Connections to them arrive at [Network.Calls].
	Names = netip.MustParsePrefix("198.19.0.0/16")
	// Resolver is the name server in every network. All of ten's listeners there have this address.
	// Docker uses the same, and configurations in images name it.
	Resolver = netip.MustParseAddr("127.0.0.11")
	// Source is where ten's own connections to a program come from. Programs trust 127.0.0.1.
	Source = netip.MustParseAddr("169.254.1.1")
	// StreamSource is where the connections come from whose bytes a client writes. No machine has this
	// address (RFC 7600). It is neither private nor link-local: web frameworks take those for proxies.
	StreamSource = netip.MustParseAddr("192.0.0.8")

	streamSource6 = netip.MustParseAddr("100::8") // no machine has it either (RFC 6666)

	source6   = netip.MustParseAddr("fd74:656e::1") // Source, for a program that listens on IPv6 only
	gateway   = netip.MustParseAddr("169.254.1.2")  // no interface has it: it only names the next hop
	linkLocal = netip.MustParsePrefix("169.254.0.0/16")
)
