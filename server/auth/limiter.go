package auth

import (
	"net/netip"
	"sync"
	"time"
)

const (
	maxFailures   = 10
	failureWindow = time.Minute
	maxAddresses  = 8192 // about 1 MB
)

// limiter counts failed attempts by remote address. Every window is equally long, so the order of
// arrival is the order of expiry. To bound the memory, the oldest window goes when there are more
// than maxAddresses.
type limiter struct {
	mu      sync.Mutex
	windows map[string]*window
	order   []*window // oldest first
}

type window struct {
	key      string
	start    time.Time
	failures int
}

func newLimiter() *limiter { return &limiter{windows: map[string]*window{}} }

// fail counts a failed attempt. If the address has had too many before, it returns how long the
// address stays locked; otherwise 0.
func (l *limiter) fail(address string, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire(now)
	key := limiterKey(address)
	w := l.windows[key]
	if w == nil {
		if len(l.order) == maxAddresses {
			l.dropOldest()
		}
		w = &window{key: key, start: now}
		l.windows[key] = w
		l.order = append(l.order, w)
	}
	if w.failures == maxFailures {
		return w.start.Add(failureWindow).Sub(now)
	}
	w.failures++
	return 0
}

func (l *limiter) expire(now time.Time) {
	for len(l.order) > 0 && now.Sub(l.order[0].start) >= failureWindow {
		l.dropOldest()
	}
}

func (l *limiter) dropOldest() {
	delete(l.windows, l.order[0].key)
	l.order[0] = nil
	l.order = l.order[1:]
}

// limiterKey returns the address to count by. For IPv6 that is the /64 network, the least that
// one client gets.
func limiterKey(address string) string {
	ip, err := netip.ParseAddr(address)
	if err != nil || ip.Unmap().Is4() {
		return address
	}
	p, err := ip.WithZone("").Prefix(64)
	if err != nil {
		return address
	}
	return p.String()
}
