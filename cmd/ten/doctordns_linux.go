package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// lookupTime bounds all look-ups of doctor together, so that it stays quick without a network.
const lookupTime = 2 * time.Second

// nameCheck finds out whether names lead to this machine.
type nameCheck struct {
	resolver *net.Resolver
	own      []netip.Addr
	// public says that an authority on the internet has to reach the addresses.
	public bool
}

// checkNames looks up the domain, and a name that only a wildcard record answers.
func checkNames(ctx context.Context, cfg *config.Config) []api.Capability {
	t := &cfg.TLS
	c := nameCheck{resolver: resolverAt(t.Resolvers), own: ownAddresses(), public: t.ACMEEmail != "" && t.ACMEDirectory == "" && t.DNSProvider == ""}
	parent := cfg.Domain
	if len(cfg.Services) > 0 {
		parent = cfg.Services[0].Name + "." + parent
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	list := make([]api.Capability, 2)
	var wg sync.WaitGroup
	wg.Go(func() { list[0] = c.run(ctx, cfg.Domain, cfg.Domain) })
	wg.Go(func() { list[1] = c.run(ctx, "*."+parent, "ten-doctor."+parent) })
	wg.Wait()
	return list
}

// run looks up host, and reports it as record.
func (c *nameCheck) run(ctx context.Context, record, host string) api.Capability {
	name := "DNS " + record
	addresses, err := c.resolver.LookupNetIP(ctx, "ip", strings.TrimSuffix(host, ".")+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return lacking(name, "add an A or AAAA record with this server's address, at the domain's DNS provider", "no A or AAAA record")
	} else if err != nil {
		return lacking(name, "check the network and /etc/resolv.conf, or name other name servers in settings.tls.resolvers", "no answer from the name servers")
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	var all, foreign, private []string
	for _, address := range addresses {
		address = address.Unmap()
		all = append(all, address.String())
		if !address.IsLoopback() && !slices.Contains(c.own, address) {
			foreign = append(foreign, address.String())
		}
		if c.public && (address.IsPrivate() || !address.IsGlobalUnicast()) {
			private = append(private, address.String())
		}
	}
	switch {
	case len(private) > 0:
		return lacking(name, "point the record at a public address, or name a DNS provider; if only /etc/hosts or a local name server says so, "+
			"set settings.tls.resolvers", "%s: private, so the authority can't reach it", strings.Join(private, ", "))
	case len(foreign) > 0:
		return lacking(name, "point the record at this server, or remove it; behind NAT or a load balancer, or in a cluster, it may be right: "+
			"'ten certs' then says whether it leads to the cluster", "%s: not of this machine", strings.Join(foreign, ", "))
	default:
		return found(name, "%s: this machine", strings.Join(all, ", "))
	}
}

func ownAddresses() (own []netip.Addr) {
	all, _ := net.InterfaceAddrs() // without them, every address is reported as another's
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr())
		}
	}
	return own
}

// resolverAt asks the given name servers in turn; without any, those of the system.
func resolverAt(servers []string) *net.Resolver {
	if len(servers) == 0 {
		return net.DefaultResolver
	}
	settings := api.ACME{Resolvers: servers}
	settings.SetDefaults() // adds the ports
	var turn atomic.Uint64
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, settings.Resolvers[turn.Add(1)%uint64(len(servers))])
	}}
}
