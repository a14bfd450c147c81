package names

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"golang.org/x/net/publicsuffix"

	"github.com/tenement-fleet/tenement/proxy/route"
)

// reverseZone holds the reverse names of [network.Names].
const reverseZone = ".19.198.in-addr.arpa."

// answer implements answerer for a private network. It knows the short names itself, because nginx has no
// search list and musl uses none for "alice.db".
func (c *caller) answer(req *dns.Msg) (now *dns.Msg, later func(context.Context, string) *dns.Msg) {
	name := dns.CanonicalName(req.Question[0].Name)
	q, ok := parseName(name)
	switch {
	case name == zone:
		return apex(req), nil
	case strings.HasSuffix(name, reverseZone):
		return c.reverse(req, name), nil
	case ok && q.short && q.to.ID != "" && isTopLevel(q.to.Service):
		return nil, func(ctx context.Context, network string) *dns.Msg { return c.outsideFirst(ctx, network, req, q) }
	case ok:
		if m := c.internal(req, q); m != nil {
			return m, nil
		}
	}
	kind := req.Question[0].Qtype
	if inZone(name) || dns.CountLabel(name) == 1 && (kind == dns.TypeA || kind == dns.TypeAAAA) {
		return authoritative(req, dns.RcodeNameError), nil
	}
	return nil, func(ctx context.Context, network string) *dns.Msg { return c.forward(ctx, network, req) }
}

// isTopLevel reports whether the internet has a top-level domain of that name.
func isTopLevel(label string) bool {
	_, icann := publicsuffix.PublicSuffix("example." + label)
	return icann
}

// outsideFirst answers a name such as "go.dev", which the instance dev:go must not capture.
func (c *caller) outsideFirst(ctx context.Context, network string, req *dns.Msg, q question) *dns.Msg {
	outside := c.forward(ctx, network, req)
	if outside.Rcode == dns.RcodeSuccess {
		return outside
	}
	if m := c.internal(req, q); m != nil {
		return m
	}
	return outside
}

func (c *caller) forward(ctx context.Context, network string, req *dns.Msg) *dns.Msg {
	if m := c.keeper.forwarder.ask(ctx, network, req); m != nil {
		c.keeper.metrics.lookups.WithLabelValues(lookupForwarded).Inc()
		return m
	}
	c.keeper.metrics.lookups.WithLabelValues(lookupFailed).Inc()
	return reply(req, dns.RcodeServerFailure)
}

// internal answers a name that the caller may call; nil for any other.
func (c *caller) internal(req *dns.Msg, q question) *dns.Msg {
	asked := req.Question[0]
	if q.short && q.to.ID == "" && q.prefix == "" && slices.Contains([]uint16{dns.TypeNS, dns.TypeSOA, dns.TypeDS, dns.TypeDNSKEY}, asked.Qtype) {
		return nil // about a top-level domain
	}
	call := route.Call{From: c.ref, To: q.to}
	m, err := c.keeper.cfg.Router.Reach(call)
	if err != nil {
		if asked.Qtype != dns.TypeAAAA { // it comes together with A
			c.keeper.refused(call, err, q.short)
		}
		return nil
	}
	c.keeper.metrics.lookups.WithLabelValues(lookupInternal).Inc()
	wantsA := q.prefix == "" && (asked.Qtype == dns.TypeA || asked.Qtype == dns.TypeANY)
	if !wantsA && (asked.Qtype != dns.TypeSRV || q.prefix == "_tcp") {
		return authoritative(req, dns.RcodeSuccess)
	}
	addr, err := c.book.address(q.to)
	if err != nil {
		c.tell(Host(q.to) + " has no address: " + err.Error())
		return reply(req, dns.RcodeServerFailure)
	}
	if wantsA {
		return authoritative(req, dns.RcodeSuccess, addressRecord(asked.Name, addr))
	}
	port := httpPort
	if spec := m.Service.Spec(); spec != nil && q.prefix != "_http._tcp" {
		port = cmp.Or(spec.Port, endpointPort)
	}
	out := authoritative(req, dns.RcodeSuccess, srvRecord(asked.Name, Host(q.to), port))
	out.Extra = append(out.Extra, addressRecord(Host(q.to)+".", addr))
	return out
}

// reverse answers the reverse name of one of [network.Names].
func (c *caller) reverse(req *dns.Msg, name string) *dns.Msg {
	low, high, _ := strings.Cut(strings.TrimSuffix(name, reverseZone), ".")
	addr, _ := netip.ParseAddr("198.19." + high + "." + low) // no name has the zero address
	to, ok := c.book.name(addr)
	switch asked := req.Question[0]; {
	case !ok:
		return authoritative(req, dns.RcodeNameError)
	case asked.Qtype != dns.TypePTR:
		return authoritative(req, dns.RcodeSuccess)
	default:
		return authoritative(req, dns.RcodeSuccess, &dns.PTR{Hdr: header(asked.Name, dns.TypePTR), Ptr: Host(to) + "."})
	}
}
