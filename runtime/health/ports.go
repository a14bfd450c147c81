package health

import (
	"cmp"
	"slices"
	"time"
)

// Ports says which of the listeners in a private network is the program's endpoint.
type Ports struct {
	// Wanted are the ports on which it is expected, the best first.
	Wanted []int
	// Only lets no other port count.
	Only bool
	// Declared says that the program has named Wanted itself, so that another port is likely a helper's.
	Declared bool
	// Patience is how long a better port is awaited while only a debugger or the like listens.
	Patience time.Duration
	// Late is told of a port that is chosen only after a wait. It must not block, and may be nil.
	Late func(port int, waited time.Duration)
}

// declaredPatience is how long the best declared port is awaited while another one listens.
const declaredPatience = 3 * time.Second

// webPorts are where web servers usually listen, the likeliest first.
var webPorts = []int{80, 8080, 3000, 8000, 5000, 4000, 8888, 8081, 5173, 4200, 4321, 8501, 2368}

// sidePorts are where programs listen beside their work: ssh, TLS beside HTTP, FastCGI, debuggers, JMX,
// Erlang's mapper, metrics, admin interfaces.
var sidePorts = []int{22, 443, 1099, 2019, 2222, 2345, 4369, 5005, 5678, 5858, 6060, 8005, 8443, 9000, 9010, 9090, 9091, 9100, 9229, 9394, 9404, 9464}

// firstEphemeral begins the ports that the kernel gives to a listener that names none.
const firstEphemeral = 32768

func isSide(port int) bool {
	const grpc = 50051
	return port >= firstEphemeral && port != grpc || slices.Contains(sidePorts, port)
}

// ComparePorts orders ports by how likely a program serves its visitors on them, the likeliest first.
func ComparePorts(a, b int) int {
	rank := func(port int) int {
		if i := slices.Index(webPorts, port); i >= 0 {
			return i
		}
		if isSide(port) {
			return len(webPorts) + 1
		}
		return len(webPorts)
	}
	return cmp.Compare(rank(a), rank(b))
}

// choice chooses a port over several looks.
type choice struct {
	Ports
	best  int
	since time.Time // best has been the best since then
}

// choose returns the program's port among those that listen; 0 for none yet.
func (c *choice) choose(listening map[int]listener, now time.Time) int {
	wanted := func(port int) uint { return uint(slices.Index(c.Wanted, port)) } // -1 comes last
	best := 0
	for port := range listening {
		if best == 0 || cmp.Or(cmp.Compare(wanted(port), wanted(best)), ComparePorts(port, best), cmp.Compare(port, best)) < 0 {
			best = port
		}
	}
	if best != c.best {
		c.best, c.since = best, now
	}
	var wait time.Duration
	switch {
	case best == 0 || wanted(best) == 0:
	case c.Only:
		return 0
	case isSide(best):
		wait = c.Patience
	case c.Declared:
		wait = min(declaredPatience, c.Patience)
	}
	if now.Sub(c.since) < wait {
		return 0
	}
	if wait > 0 && c.Late != nil {
		c.Late(best, wait)
	}
	return best
}
