package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// A client that invents host names of a service with spawn_on_request creates instances, which take
// the places of real ones. These bound how many instances requests create a minute, for one address
// and for all.
const (
	createsOfAddress = 10
	createsOfAll     = 60
	createsWithin    = time.Minute
)

// creations remembers the instances that requests created within the last minute, and from where.
type creations struct {
	mu     sync.Mutex
	recent []creation // oldest first, at most createsOfAll
}

type creation struct {
	ref     api.Ref
	address netip.Prefix
	at      time.Time
}

// claim counts an instance that is to be created for a client at an address. If that is one too many
// it returns how long to wait instead. An instance that is being created already is not counted again.
func (c *creations) claim(ref api.Ref, address netip.Prefix, now time.Time) (wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.recent) > 0 && now.Sub(c.recent[0].at) >= createsWithin {
		c.recent = c.recent[1:]
	}
	var first time.Time // of this address
	same := 0
	for i := range c.recent {
		old := &c.recent[i]
		if old.ref == ref {
			return 0
		}
		if old.address == address {
			if same++; same == 1 {
				first = old.at
			}
		}
	}
	switch {
	case same >= createsOfAddress:
		return first.Add(createsWithin).Sub(now)
	case len(c.recent) >= createsOfAll:
		return c.recent[0].at.Add(createsWithin).Sub(now)
	}
	c.recent = append(c.recent, creation{ref: ref, address: address, at: now})
	return 0
}

// mayCreate returns why no instance is created for a request, or nil.
func (c *call) mayCreate(ref api.Ref) error {
	address := c.p.visitor(c.r)
	wait := c.p.created.claim(ref, address, c.p.now())
	if wait <= 0 {
		return nil
	}
	return &failure{
		status: http.StatusTooManyRequests, text: textTooManyNew, retryAfter: wait,
		cause: fmt.Errorf("instance %s is not created: requests have made %d within a minute from %s, or %d from all; "+
			"if that address is a proxy of yours, name it in trusted_proxies", ref, createsOfAddress, address, createsOfAll),
	}
}

// visitor returns the network by which a client is counted.
func (p *Proxy) visitor(r *http.Request) netip.Prefix { return networkOf(p.clientAddr(r)) }

// clientAddr returns the client's address, as far as trusted proxies tell it. The client of a unix socket
// has the zero address.
func (p *Proxy) clientAddr(r *http.Request) netip.Addr {
	hop := peerAddr(r.RemoteAddr)
	said := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for i := len(said) - 1; i >= 0 && p.isTrusted(hop); i-- {
		if _, err := netip.ParseAddr(strings.TrimSpace(said[i])); err != nil {
			break
		}
		hop = strings.TrimSpace(said[i])
	}
	ip, _ := netip.ParseAddr(hop)
	return ip.Unmap().WithZone("")
}

// networkOf returns the network that counts as one client. An IPv6 client counts by its /64, the smallest
// network that a client is given. All clients without an address count as one.
func networkOf(ip netip.Addr) netip.Prefix {
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	prefix, _ := ip.Prefix(bits) // bits is never too many
	return prefix
}
