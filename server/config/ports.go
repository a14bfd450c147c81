package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/tenement-fleet/tenement/api"
)

// checkFixedPorts refuses a service on the port of ten itself, and warns of instances that need the
// same port. Those are no mistake in a cluster with enough servers.
func (l *loader) checkFixedPorts() {
	c := l.cfg
	onLoopback := slices.Contains([]string{"", "0.0.0.0", "::", "127.0.0.1", "localhost"}, cmp.Or(c.HTTPBind, c.Bind))
	ports := make(map[string]int)
	for _, s := range c.Services {
		ports[s.Name] = s.NodePort()
		if s.NodePort() != 0 && s.Port == c.Port && onLoopback && !l.elsewhere {
			l.add([]string{"service", s.Name, "port"}, strconv.Itoa(s.Port), "a port on which ten itself does not listen",
				"remove the line and let the program listen on $PORT, or change port below [settings]")
		}
	}
	first := make(map[int]api.Ref)
	for _, ref := range c.Instances {
		port := ports[ref.Service]
		other, taken := first[port]
		if port == 0 || !taken {
			first[port] = ref
			continue
		}
		l.notes = append(l.notes, fmt.Sprintf("service.%s.port: %s and %s both need port %d, so each needs its own server; "+
			"to run both on one, remove the line and let the program listen on $PORT", ref.Service, other, ref, port))
		delete(ports, ref.Service) // one warning for each service
	}
}
