package certificates

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

const (
	challengePath = "/.well-known/acme-challenge/"
	// probePrefix begins the tokens by which a cluster finds out whether a host leads to it. They take the
	// way of the authority's, through any proxy in front.
	probePrefix = "tenement-"
	probeWait   = 5 * time.Second
	maxProbed   = 16 // addresses of one host
)

func probeAnswer(clusterID, token string) string {
	sum := sha256.Sum256([]byte(clusterID + " " + token))
	return hex.EncodeToString(sum[:])
}

// way is how the authority can be shown that a host is the cluster's.
type way struct {
	methods []string
	// doubt is added to the error of an order that fails all the same.
	doubt string
}

// wayTo fails if an order for the host would fail. An authority allows few failures an hour.
func (l *lead) wayTo(ctx context.Context, a *authority, o order) (way, error) {
	if o.byDNS {
		return way{methods: []string{acme.ChallengeTypeDNS01}}, nil
	}
	w := way{methods: []string{acme.ChallengeTypeHTTP01, acme.ChallengeTypeTLSALPN01}}
	if !l.settings.SkipCheck {
		v := l.cfg.State.View()
		c := check{host: o.names[0], clusterID: v.ClusterID(), public: public(l.settings.Directory), httpPort: 80, tlsPort: 443}
		for n := range v.Nodes() {
			c.someDown = c.someDown || !n.Reachable()
		}
		tlsOnly, doubt, err := c.run(ctx, a.resolver)
		if err != nil {
			return way{}, err
		}
		if w.doubt = doubt; tlsOnly {
			slices.Reverse(w.methods)
		}
	}
	if o.Failures%2 == 1 { // the authority may see another network than this server
		slices.Reverse(w.methods)
	}
	return w, nil
}

// check finds out whether every address of a host leads to the cluster.
type check struct {
	host, clusterID   string
	public            bool // the authority reaches no private address
	someDown          bool // a server is down, so one of several addresses may be silent
	httpPort, tlsPort uint16
}

// finding is what answers at an address, the worst first.
type finding int

const (
	foundSilence finding = iota
	foundNoRoute         // this server has no network of the address's kind
	foundStranger
	foundByTLS
	foundByHTTP
)

// run reports whether an address answers on the TLS port only.
func (c *check) run(ctx context.Context, resolver *net.Resolver) (tlsOnly bool, doubt string, _ error) {
	addresses, err := c.addresses(ctx, resolver)
	if err != nil {
		return false, "", err
	}
	found := make([]finding, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { found[i] = c.probe(ctx, address) })
	}
	wg.Wait()
	someAnswer := slices.ContainsFunc(found, func(f finding) bool { return f >= foundByTLS })
	for i, f := range found {
		switch record := recordOf(addresses[i]); {
		case f == foundStranger:
			return false, "", fmt.Errorf("%s leads to another web server, or to one without --tls: point it at this cluster, or remove it", record)
		case f == foundNoRoute:
			doubt = "; this server can't reach " + record + ": remove the record unless it leads here"
		case f == foundSilence && (!someAnswer || !c.someDown):
			return false, "", fmt.Errorf("%s answers on neither port %d nor %d: correct the record, or open the ports; "+
				"if only this server can't reach that address, set skip_check", record, c.httpPort, c.tlsPort)
		}
	}
	return slices.Contains(found, foundByTLS), doubt, nil
}

func recordOf(address netip.Addr) string {
	if address.Is4() {
		return "its A record " + address.String()
	}
	return "its AAAA record " + address.String()
}

// addresses returns those of the host's addresses that are worth a probe. A tenant's DNS chooses them.
func (c *check) addresses(ctx context.Context, resolver *net.Resolver) ([]netip.Addr, error) {
	all, err := resolver.LookupNetIP(ctx, "ip", c.host+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil, errors.New("it has no A or AAAA record: add one that leads to this cluster")
	} else if ok {
		return nil, fmt.Errorf("its addresses can't be looked up (%s): check that it has an A or AAAA record, and that its name servers answer", cause(e))
	} else if err != nil {
		return nil, err
	}
	for i := range all {
		all[i] = all[i].Unmap()
	}
	slices.SortFunc(all, netip.Addr.Compare)
	if c.public { // /etc/hosts gives the machine's own name such an address
		all = slices.DeleteFunc(all, netip.Addr.IsLoopback)
	}
	for _, a := range all {
		if !a.IsGlobalUnicast() && !a.IsLoopback() || c.public && a.IsPrivate() {
			return nil, fmt.Errorf("%s is a private address, which the authority can't reach: name a DNS provider; "+
				"if the internet sees another address, set resolvers", recordOf(a))
		}
	}
	return all[:min(len(all), maxProbed)], nil
}

// cause returns why a look-up failed, without the ports that differ each time.
func cause(e *net.DNSError) string {
	parts := strings.Split(e.Err, ": ")
	return parts[len(parts)-1]
}

func (c *check) probe(ctx context.Context, address netip.Addr) finding {
	plain, redirected := c.ask(ctx, "http", netip.AddrPortFrom(address, c.httpPort))
	if plain == foundByHTTP {
		return plain
	}
	switch secure, _ := c.ask(ctx, "https", netip.AddrPortFrom(address, c.tlsPort)); {
	case secure != foundByHTTP:
		return max(plain, secure)
	case redirected: // as a CDN does; the authority follows
		return foundByHTTP
	default:
		return foundByTLS
	}
}

func (c *check) ask(ctx context.Context, scheme string, at netip.AddrPort) (_ finding, redirected bool) {
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	token := probePrefix + rand.Text()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+c.host+challengePath+token, nil)
	if err != nil {
		return foundSilence, false
	}
	t := http.Transport{
		DisableKeepAlives: true, MaxResponseHeaderBytes: 32 << 10,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // the host has no certificate yet; the answer identifies the cluster
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, at.String())
		},
	}
	res, err := t.RoundTrip(req)
	if at.Addr().Is6() && (errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT)) {
		return foundNoRoute, false
	}
	if err != nil {
		return foundSilence, false
	}
	defer res.Body.Close() //nolint:errcheck // only read
	if body, _ := io.ReadAll(io.LimitReader(res.Body, 100)); string(body) == probeAnswer(c.clusterID, token) {
		return foundByHTTP, false
	}
	return foundStranger, res.StatusCode/100 == 3
}

// resolverAt asks the given name servers in turn; without any, those of the system.
func resolverAt(servers []string) *net.Resolver {
	if len(servers) == 0 {
		return net.DefaultResolver
	}
	var turn atomic.Uint64
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, servers[turn.Add(1)%uint64(len(servers))])
	}}
}
