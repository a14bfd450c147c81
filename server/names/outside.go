package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/listeners"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// Outside configures the DNS port for other machines.
type Outside struct {
	Bind string
	Port int // 0: there is no such port
	// Servers returns the addresses of the servers that are up.
	Servers func() []netip.Addr
	// Instances returns how many instances a service has.
	Instances func(service string) int
	// HTTPPort and HTTPSPort are the public ports; 0 for none.
	HTTPPort, HTTPSPort int
}

// openOutside opens the DNS port, or takes it over.
func (k *Keeper) openOutside(ctx context.Context) error {
	o := &k.cfg.Outside
	address := net.JoinHostPort(o.Bind, strconv.Itoa(o.Port))
	key := "port " + strconv.Itoa(o.Port)
	s, inherited := k.unshelve(key, 2)
	if !inherited {
		var lc net.ListenConfig
		var err error
		if s.DNSStream, err = lc.Listen(ctx, "tcp", address); err == nil {
			s.DNS, err = lc.ListenPacket(ctx, "udp", address)
		}
		if err != nil {
			s.close()
			return fmt.Errorf("listen for DNS: %w", listeners.Explain(err, o.Port, "dns_port"))
		}
	}
	// An answer must come from the address that was asked. A socket has only one of the two options.
	err4 := ipv4.NewPacketConn(s.DNS).SetControlMessage(ipv4.FlagDst, true)
	if err6 := ipv6.NewPacketConn(s.DNS).SetControlMessage(ipv6.FlagDst, true); err4 != nil && err6 != nil {
		s.close()
		return fmt.Errorf("listen for DNS: %w", errors.Join(err4, err6))
	}
	k.outside, k.served[key] = s, s
	return nil
}

// answerOutside implements answerer for the DNS port. It names only ways in that everybody has: the listen
// port of a service, and its public host.
func (k *Keeper) answerOutside(req *dns.Msg) (*dns.Msg, func(context.Context, string) *dns.Msg) {
	asked := req.Question[0]
	name := dns.CanonicalName(asked.Name)
	if !inZone(name) {
		return reply(req, dns.RcodeRefused), nil
	}
	if name == zone {
		return apex(req), nil
	}
	q, ok := parseName(name)
	s, exists := k.cfg.Router.Service(q.to.Service)
	var spec *api.Service
	if exists {
		spec = s.Spec()
	}
	if !ok || spec == nil || spec.Internal && spec.Listen == 0 {
		return authoritative(req, dns.RcodeNameError), nil
	}
	// Every id exists here, so that nobody learns which tenants do.
	o, listen := &k.cfg.Outside, k.listenPort(s, q.to)
	web := map[string]int{"_http._tcp": o.HTTPPort, "_https._tcp": o.HTTPSPort}
	webPort, isWeb := web[q.prefix]
	m := authoritative(req, dns.RcodeSuccess)
	switch {
	case asked.Qtype == dns.TypeSRV && isWeb && webPort != 0 && !spec.Internal:
		m = authoritative(req, dns.RcodeSuccess, srvRecord(asked.Name, under(q.to, k.cfg.Router.Domain()), webPort))
	case listen == 0 || isWeb || q.prefix == "_tcp":
	case asked.Qtype == dns.TypeSRV:
		m = authoritative(req, dns.RcodeSuccess, srvRecord(asked.Name, Host(q.to), listen))
		m.Extra = append(k.serverRecords(Host(q.to)+".", dns.TypeA), m.Extra...)
	case q.prefix == "":
		m = authoritative(req, dns.RcodeSuccess, k.serverRecords(asked.Name, asked.Qtype)...)
	}
	return m, nil
}

// listenPort returns the port at which outsiders reach what a name stands for; 0 for none. The port leads to
// any instance by weight. So it stands for an instance only if that is the only one.
func (k *Keeper) listenPort(s *route.Service, to api.Ref) int {
	spec := s.Spec()
	if _, exists := s.Target(to.ID); spec == nil || to.ID != "" && (!exists || k.cfg.Outside.Instances(to.Service) != 1) {
		return 0
	}
	return spec.Listen
}

// maxServers bounds the addresses in an answer, which then fits into 512 bytes.
const maxServers = 8

func (k *Keeper) serverRecords(name string, kind uint16) (records []dns.RR) {
	for _, addr := range k.cfg.Outside.Servers() {
		if r := addressRecord(name, addr); r.Header().Rrtype == kind && len(records) < maxServers {
			records = append(records, r)
		}
	}
	return records
}
