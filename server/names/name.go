package names

import (
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// question is a name that may stand for a service or an instance.
type question struct {
	to    api.Ref // without an id for a service
	short bool    // it does not end in .internal
	// prefix holds the labels of an SRV name, such as "_http._tcp", or only "_tcp".
	prefix string
}

const zone = api.InternalDomain + "."

// inZone reports whether a lower-case name with its final dot is .internal or below it.
func inZone(name string) bool { return name == zone || strings.HasSuffix(name, "."+zone) }

// parseName reads a lower-case name with its final dot.
func parseName(name string) (q question, ok bool) {
	rest, long := strings.CutSuffix(name, "."+zone)
	if q.short = !long; q.short {
		rest = strings.TrimSuffix(name, ".")
	}
	labels := strings.Split(rest, ".")
	n := 0
	for n < min(2, len(labels)) && strings.HasPrefix(labels[n], "_") {
		n++
	}
	if n > 0 && labels[n-1] != "_tcp" {
		return q, false
	}
	q.prefix = strings.Join(labels[:n], ".")
	switch labels = labels[n:]; len(labels) {
	case 1:
		q.to.Service = labels[0]
	case 2:
		if q.to.ID, q.to.Service = labels[0], labels[1]; !api.ValidName(q.to.ID) {
			return q, false
		}
	}
	return q, api.ValidName(q.to.Service)
}

// Host returns the internal name of a service or an instance, without a final dot.
func Host(to api.Ref) string { return under(to, api.InternalDomain) }

func under(to api.Ref, domain string) string {
	if to.ID == "" {
		return to.Service + "." + domain
	}
	return to.ID + "." + to.Service + "." + domain
}
