package acmetest

import (
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// The credentials of a [Zone]'s two ways to change it.
const (
	Password   = "sesame-of-the-zone"
	tsigName   = "ten."
	tsigSecret = "c2VzYW1lLW9mLXRoZS16b25l" //nolint:gosec // for tests
)

// Zone is a name server for all names. Each name of two labels is a zone.
type Zone struct {
	// Resolver is its address and port.
	Resolver string

	endpoint  string
	mu        sync.Mutex
	addresses map[string][]netip.Addr
	texts     map[string][]string
}

func startZone(t testing.TB, address string) *Zone {
	z := &Zone{addresses: map[string][]netip.Addr{}, texts: map[string][]string{}}
	tcp, udp := listenBoth(t, address)
	z.Resolver = tcp.Addr().String()
	for _, s := range []*dns.Server{{Listener: tcp}, {PacketConn: udp}} {
		started := make(chan struct{})
		s.Handler, s.TsigSecret, s.NotifyStartedFunc = z, map[string]string{tsigName: tsigSecret}, func() { close(started) }
		s.MsgAcceptFunc = func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept }
		go s.ActivateAndServe() //nolint:errcheck // it ends with Shutdown
		<-started
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	s := unstarted(t, address, http.HandlerFunc(z.serveHTTPReq))
	s.Config.SetKeepAlivesEnabled(false)
	s.Start()
	z.endpoint = s.URL
	return z
}

func listenBoth(t testing.TB, address string) (net.Listener, net.PacketConn) {
	for try := 0; ; try++ {
		tcp, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err == nil {
			return tcp, udp
		}
		if _ = tcp.Close(); try == 100 {
			t.Fatal(err)
		}
	}
}

// Point gives a name, and all below it that have none of their own, these A and AAAA records.
func (z *Zone) Point(name string, addresses ...string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.addresses[name+"."] = nil
	for _, a := range addresses {
		z.addresses[name+"."] = append(z.addresses[name+"."], netip.MustParseAddr(a))
	}
}

// Texts counts the values of all TXT records.
func (z *Zone) Texts() (n int) {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, values := range z.texts {
		n += len(values)
	}
	return n
}

// HTTPReq returns the variables with which the provider "httpreq" changes the zone.
func (z *Zone) HTTPReq() map[string]string {
	return map[string]string{"HTTPREQ_ENDPOINT": z.endpoint, "HTTPREQ_USERNAME": "ten", "HTTPREQ_PASSWORD": Password}
}

// DNSUpdate returns those of the provider "dnsupdate".
func (z *Zone) DNSUpdate() map[string]string {
	return map[string]string{
		"DNSUPDATE_NAMESERVER": z.Resolver, "DNSUPDATE_TSIG_KEY": tsigName, "DNSUPDATE_TSIG_SECRET": tsigSecret,
		"DNSUPDATE_TSIG_ALGORITHM": "hmac-sha256", "DNSUPDATE_SEQUENCE_INTERVAL": "0",
	}
}

// serveHTTPReq repeats a wrong password, as careless providers do.
func (z *Zone) serveHTTPReq(w http.ResponseWriter, r *http.Request) {
	var record struct{ FQDN, Value string }
	if _, password, _ := r.BasicAuth(); password != Password || json.NewDecoder(r.Body).Decode(&record) != nil {
		http.Error(w, "wrong password "+password, http.StatusUnauthorized)
		return
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	z.setText(record.FQDN, record.Value, r.URL.Path == "/present")
}

func (z *Zone) setText(name, value string, present bool) {
	if z.texts[name] = slices.DeleteFunc(z.texts[name], func(v string) bool { return v == value }); present {
		z.texts[name] = append(z.texts[name], value)
	}
}

// ServeDNS implements dns.Handler.
func (z *Zone) ServeDNS(w dns.ResponseWriter, r *dns.Msg) {
	z.mu.Lock()
	defer z.mu.Unlock()
	m := new(dns.Msg).SetReply(r)
	m.Authoritative = true
	switch sig := r.IsTsig(); {
	case r.Opcode != dns.OpcodeUpdate && len(r.Question) == 1:
		m.Answer = z.answer(strings.ToLower(r.Question[0].Name), r.Question[0].Qtype)
	case sig == nil || w.TsigStatus() != nil:
		m.Rcode = dns.RcodeRefused
	default:
		z.update(r.Ns)
		m.SetTsig(sig.Hdr.Name, sig.Algorithm, 300, time.Now().Unix())
	}
	_ = w.WriteMsg(m) // the client asks again
}

// update follows RFC 2136, 2.5.
func (z *Zone) update(changes []dns.RR) {
	for _, rr := range changes {
		if h := rr.Header(); h.Class == dns.ClassANY {
			delete(z.texts, h.Name)
		} else if txt, ok := rr.(*dns.TXT); ok {
			z.setText(h.Name, strings.Join(txt.Txt, ""), h.Class == dns.ClassINET)
		}
	}
}

func (z *Zone) answer(name string, kind uint16) (records []dns.RR) {
	h := dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET}
	if kind == dns.TypeSOA && dns.CountLabel(name) == 2 {
		return []dns.RR{&dns.SOA{Hdr: h, Ns: "ns." + name, Mbox: "ops." + name}}
	}
	if kind == dns.TypeTXT {
		for _, value := range z.texts[name] {
			records = append(records, &dns.TXT{Hdr: h, Txt: []string{value}})
		}
	}
	addresses, found := z.addresses[name]
	for !found && name != "" {
		_, name, _ = strings.Cut(name, ".")
		addresses, found = z.addresses[name]
	}
	for _, a := range addresses {
		if kind == dns.TypeA && a.Is4() {
			records = append(records, &dns.A{Hdr: h, A: a.AsSlice()})
		} else if kind == dns.TypeAAAA && a.Is6() {
			records = append(records, &dns.AAAA{Hdr: h, AAAA: a.AsSlice()})
		}
	}
	return records
}
