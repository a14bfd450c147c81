package names

import (
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxUDP is the largest message over UDP. It fits every path without fragments.
	maxUDP = 1232
	// ttl is in seconds. It is short because a name may become forbidden, or a server may fail.
	ttl = 5
	// tcpIdle is how long a DNS connection may wait for a question, or for its client to read.
	tcpIdle = 10 * time.Second
)

// readQuestion reads a message. It returns the question, or else the refusal to send, or neither.
func readQuestion(packet []byte) (req, refusal *dns.Msg) {
	req = new(dns.Msg)
	if err := req.Unpack(packet); err != nil || req.Response {
		return nil, nil
	}
	switch opt := req.IsEdns0(); {
	case req.Opcode != dns.OpcodeQuery:
		return nil, reply(req, dns.RcodeNotImplemented)
	case len(req.Question) != 1:
		return nil, reply(req, dns.RcodeFormatError)
	case opt != nil && opt.Version() != 0:
		return nil, reply(req, dns.RcodeBadVers)
	}
	if q := req.Question[0]; q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return nil, reply(req, dns.RcodeRefused)
	}
	return req, nil
}

// reply returns an answer without records.
func reply(req *dns.Msg, rcode int) *dns.Msg {
	m := new(dns.Msg).SetRcode(req, rcode)
	if req.IsEdns0() != nil {
		m.SetEdns0(maxUDP, false)
	}
	return m
}

// pack returns an answer as it is sent; nil if it can't be. req is nil for a refusal.
func pack(req, answer *dns.Msg, network string) []byte {
	size := dns.MaxMsgSize
	if network == "udp" {
		if size = dns.MinMsgSize; req != nil && req.IsEdns0() != nil {
			size = min(int(req.IsEdns0().UDPSize()), maxUDP)
		}
	}
	answer.Truncate(size)
	packet, err := answer.Pack()
	if err != nil {
		return nil
	}
	return packet
}

func header(name string, kind uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

func addressRecord(name string, addr netip.Addr) dns.RR {
	if addr.Is4() {
		return &dns.A{Hdr: header(name, dns.TypeA), A: net.IP(addr.AsSlice())}
	}
	return &dns.AAAA{Hdr: header(name, dns.TypeAAAA), AAAA: net.IP(addr.AsSlice())}
}

func srvRecord(name, host string, port int) dns.RR {
	return &dns.SRV{Hdr: header(name, dns.TypeSRV), Weight: 1, Port: uint16(port), Target: host + "."}
}

// soaRecord tells caches how long they may keep an answer without records.
func soaRecord() dns.RR {
	return &dns.SOA{Hdr: header(zone, dns.TypeSOA), Ns: zone, Mbox: zone, Serial: 1, Refresh: 3600, Retry: 600, Expire: 86400, Minttl: 1}
}

// authoritative returns an answer of ten's own.
func authoritative(req *dns.Msg, rcode int, records ...dns.RR) *dns.Msg {
	m := reply(req, rcode)
	if m.Authoritative, m.Answer = true, records; len(records) == 0 && inZone(dns.CanonicalName(req.Question[0].Name)) {
		m.Ns = []dns.RR{soaRecord()}
	}
	return m
}

// apex answers a question for "internal." itself.
func apex(req *dns.Msg) *dns.Msg {
	if req.Question[0].Qtype == dns.TypeSOA {
		return authoritative(req, dns.RcodeSuccess, soaRecord())
	}
	return authoritative(req, dns.RcodeSuccess)
}
