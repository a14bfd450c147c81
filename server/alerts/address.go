package alerts

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/runtime/metadata"
)

func prefixes(text string) (all []netip.Prefix) {
	for p := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParsePrefix(p))
	}
	return all
}

var (
	// Further addresses at which clouds hand out credentials: Amazon's pods, Google, Oracle, Scaleway,
	// Tencent, OpenStack and Akamai.
	moreMetadata = prefixes(`169.254.170.23/32 fd00:ec2::23/128 fd20:ce::254/128 192.0.0.192/32 fd00:c1::a9fe:a9fe/128
		169.254.42.42/32 fd00:42::42/128 169.254.0.23/32 fe80::a9fe:a9fe/128 fd00:a9fe:a9fe::1/128`)
	// What is not public, besides the networks that netip knows.
	morePrivate = prefixes("0.0.0.0/8 100.64.0.0/10 192.0.0.0/24 198.18.0.0/15 240.0.0.0/4 ::/96 64:ff9b:1::/48 fec0::/10")
	nat64       = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour   = netip.MustParsePrefix("2002::/16")
)

// refusedError says why an address is not dialled.
type refusedError struct {
	addr netip.Addr
	why  string
}

func (e *refusedError) Error() string { return fmt.Sprintf("%s is %s", e.addr, e.why) }

// checkAddress returns a *refusedError for an address that a receiver must not lead to.
func checkAddress(addr netip.Addr, allowPrivate bool) error {
	a := addr.WithZone("").Unmap()
	if b := a.As16(); nat64.Contains(a) {
		a = netip.AddrFrom4([4]byte(b[12:]))
	} else if sixToFour.Contains(a) {
		a = netip.AddrFrom4([4]byte(b[2:6]))
	}
	has := func(p netip.Prefix) bool { return p.Contains(a) }
	switch {
	case slices.Contains(metadata.Addresses(), a) || slices.ContainsFunc(moreMetadata, has):
		return &refusedError{addr, "a cloud's metadata address, which no receiver may have"}
	case allowPrivate:
		return nil
	case !a.IsGlobalUnicast() || a.IsPrivate() || slices.ContainsFunc(morePrivate, has):
		return &refusedError{addr, "a private, loopback or link-local address: set allow_private for this receiver if you mean it"}
	default:
		return nil
	}
}

// dialer checks each address after the name is resolved, so a name can't change its mind in between.
func dialer(allowPrivate bool) *net.Dialer {
	return &net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return checkAddress(to.Addr(), allowPrivate)
	}}
}
