package certificates

import (
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/hostname"
)

// want is a certificate that the cluster needs.
type want struct {
	names []string
	own   bool // the names are the cluster's domain, or below it
	byDNS bool // the DNS provider proves them
	rank  rank
	// lastUse orders those of one rank, the most recent first.
	lastUse time.Time
	// refusal says why the authority would not certify the names.
	refusal string
}

// rank orders first certificates, the lowest first.
type rank int

const (
	rankDomain rank = iota
	rankVisited
	rankNamed // a route's or a service's host
	rankAwake
	rankAsleep
)

// hosts collects what a state needs.
type hosts struct {
	domain   string
	settings api.ACME
	inFile   func(host string) bool

	wants []want
	seen  map[string]bool // names that have a want
}

// wanted returns a want for every host that leads somewhere. A host that its first request would create
// has none, because anybody can invent such names.
func wanted(v *state.View, domain string, subdomains []string, settings api.ACME, inFile func(string) bool) []want {
	h := hosts{domain: domain, settings: settings, inFile: inFile, seen: map[string]bool{}}
	if !public(settings.Directory) || !hostname.Private(domain) { // else one warning speaks for all
		h.addDomain(v)
		for _, sub := range subdomains {
			h.add(rankNamed, time.Time{}, strings.ToLower(sub)+"."+domain)
		}
	}
	for route := range v.Routes() {
		for _, host := range route.Hosts {
			h.add(rankNamed, route.UpdatedAt, host)
		}
	}
	return h.wants
}

func (h *hosts) addDomain(v *state.View) {
	wildcards := h.settings.DNSProvider != ""
	if wildcards {
		h.add(rankDomain, time.Time{}, "*."+h.domain, h.domain)
	}
	h.add(rankDomain, time.Time{}, h.domain)
	for s := range v.Services() {
		if s.Internal && s.Listen == 0 { // a listen port ends TLS for the same names
			continue
		}
		host := s.Name + "." + h.domain
		h.add(rankNamed, time.Time{}, host)
		if wildcards {
			h.add(rankDomain, time.Time{}, "*."+host)
			continue
		}
		for in := range v.Instances(s.Name) {
			if in.RetiredAt != nil {
				continue
			}
			rank, lastUse := rankAsleep, in.CreatedAt
			if in.Observed != nil {
				lastUse = in.Observed.Since
			}
			if in.State().Serving() {
				rank = rankAwake
			}
			h.add(rank, lastUse, in.ID+"."+host)
		}
	}
}

func (h *hosts) add(rank rank, lastUse time.Time, names ...string) {
	name := names[0]
	if h.seen[name] || h.seen[wildcardOver(name)] || h.inFile(name) {
		return
	}
	for _, n := range names {
		h.seen[n] = true
	}
	w := want{names: names, rank: rank, lastUse: lastUse, own: name == h.domain || strings.HasSuffix(name, "."+h.domain)}
	w.byDNS = w.own && h.settings.DNSProvider != ""
	switch {
	case strings.Contains(name, "_") || strings.Contains(name, "-."):
		w.refusal = "no authority certifies a name with _, or with - before a dot: rename it; the wildcard of a DNS provider covers such an instance's id"
	case rank == rankNamed && public(h.settings.Directory) && hostname.Private(name):
		w.refusal = "Let's Encrypt certifies no private name: use --cert-file, or an authority of your own"
	}
	h.wants = append(h.wants, w)
}

// wildcardOver returns the wildcard that covers a host.
func wildcardOver(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// public reports whether an authority is known to certify public names only.
func public(directory string) bool {
	return directory == api.LetsEncrypt || directory == api.LetsEncryptStaging
}
