package names

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

const (
	// upstreamWait is how long one of the server's resolvers may take before the next is asked.
	upstreamWait = 3 * time.Second
	// rereadAfter is how old the list of resolvers may be.
	rereadAfter = 5 * time.Second
	// maxUpstreams is how many resolvers count, as in the C library.
	maxUpstreams = 3
	// The bounds of questions that wait for the server's resolvers: of one caller, and of all.
	maxForwardsEach = 64
	maxForwards     = 2048
)

// forwarder asks the server's own resolvers, from the server's network.
type forwarder struct {
	list  func() []string // host:port
	slots chan struct{}   // capacity maxForwards: one for each question under way
	first atomic.Uint32   // the resolver that answered last
}

// systemResolvers returns a function that lists the resolvers of a resolv.conf.
func systemResolvers(path string) func() []string {
	var (
		mu   sync.Mutex
		read time.Time
		list []string
	)
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		if list != nil && time.Since(read) < rereadAfter {
			return list
		}
		read, list = time.Now(), nil
		if conf, err := dns.ClientConfigFromFile(path); err == nil {
			for _, server := range conf.Servers {
				if addr, err := netip.ParseAddr(server); err == nil && len(list) < maxUpstreams {
					list = append(list, netip.AddrPortFrom(addr, 53).String())
				}
			}
		}
		if list == nil {
			list = []string{"127.0.0.1:53"} // as in the C library
		}
		return list
	}
}

// ask returns the answer of the first resolver that has one, or nil. The question is made anew, so that
// nothing else of a tenant's message reaches a resolver.
func (f *forwarder) ask(ctx context.Context, network string, req *dns.Msg) (answer *dns.Msg) {
	if !take(f.slots) {
		return nil
	}
	defer func() { <-f.slots }()
	out := &dns.Msg{Question: req.Question}
	out.Id, out.RecursionDesired = dns.Id(), true
	out.CheckingDisabled, out.AuthenticatedData = req.CheckingDisabled, req.AuthenticatedData
	opt := req.IsEdns0()
	if opt != nil {
		out.SetEdns0(maxUDP, opt.Do())
	}
	servers, first := f.list(), int(f.first.Load())
	for i := range servers {
		at := (first + i) % len(servers)
		got, err := exchange(ctx, network, servers[at], out)
		if err != nil {
			continue
		}
		if answer, got.Id = got, req.Id; got.Rcode != dns.RcodeServerFailure && got.Rcode != dns.RcodeRefused {
			f.first.Store(uint32(at))
			break
		}
	}
	return answer
}

func exchange(ctx context.Context, network, server string, m *dns.Msg) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, upstreamWait)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, network, server)
	if err != nil {
		return nil, err
	}
	defer conn.Close()                                          //nolint:errcheck // the answer is read, or not wanted
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // the library heeds only the deadline
	client := dns.Client{Timeout: upstreamWait}
	got, _, err := client.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn})
	return got, err
}
