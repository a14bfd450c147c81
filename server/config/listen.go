package config

import (
	"slices"
	"strconv"
)

// checkListen refuses a listen port that ten itself or another service of the file has.
func (l *loader) checkListen() {
	c := l.cfg
	own := []int{c.Port, c.TLSPort, c.DNSPort, c.DNSPort, c.Cluster.PeerPort, c.Cluster.GossipPort}
	first := make(map[int]string)
	for _, s := range c.Services {
		key, got := []string{"service", s.Name, "listen"}, strconv.Itoa(s.Listen)
		switch other, taken := first[s.Listen]; {
		case s.Listen == 0:
		case slices.Contains(own, s.Listen) && !l.elsewhere:
			l.add(key, got, "a port on which ten itself does not listen", "choose another one")
		case taken:
			l.add(key, got, "a port of its own", "service "+other+" listens there already: choose another one")
		default:
			first[s.Listen] = s.Name
		}
	}
}
