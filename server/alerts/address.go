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

// What is not public, besides the networks that netip knows.
var morePrivate = prefixes("0.0.0.0/8 100.64.0.0/10 192.0.0.0/24 198.18.0.0/15 240.0.0.0/4 ::/96 64:ff9b:1::/48 fec0::/10")

// refusedError says why an address is not dialled.
type refusedError struct {
	addr netip.Addr
	why  string
}

func (e *refusedError) Error() string { return fmt.Sprintf("%s is %s", e.addr, e.why) }

// checkAddress returns a *refusedError for an address that a receiver must not lead to.
func checkAddress(addr netip.Addr, allowPrivate bool) error {
	a := metadata.Reached(addr)
	has := func(p netip.Prefix) bool { return p.Contains(a) }
	switch {
	case metadata.Is(a):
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
