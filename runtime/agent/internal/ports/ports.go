// Package ports hands out the TCP ports on which instances listen.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
)

// The ports that instances are given.
const (
	minPort = 30000
	maxPort = 40000
)

var errNoPort = errors.New("allocate port: every one from 30000 to 40000 is taken")

// Allocator hands out ports that nobody listens on. It goes round, so that a freed port
// comes last. Ports that the kernel gives to outgoing connections come after all others:
// such a connection could take one before its program listens.
type Allocator struct {
	// CanListen reports whether a program could listen on the port. Tests replace it.
	CanListen func(port int) bool
	// claim keeps the port from other servers of the machine until release is called;
	// false when one of them has it.
	claim func(port int) (release func(), ok bool)

	mu     sync.Mutex
	used   map[int]func() // what ends the claim
	ranges [2]portRange   // preferred ones first
}

// portRange is some of the ports, in the order of their numbers, and where to go on.
type portRange struct {
	all  []int
	next int
}

// New returns the Allocator of this machine. It begins somewhere, so that two servers of
// one machine seldom try the same port.
func New() *Allocator {
	low, high := ephemeralPorts()
	return newAllocator(canListen, claimPort, low, high, rand.N(maxPort)) //nolint:gosec // spreads, protects nothing
}

// newAllocator prefers ports outside of [lowEphemeral, highEphemeral] and starts at the
// nth one of each range.
func newAllocator(canListen func(int) bool, claim func(int) (func(), bool), lowEphemeral, highEphemeral, n int) *Allocator {
	a := &Allocator{CanListen: canListen, claim: claim, used: make(map[int]func())}
	for port := minPort; port <= maxPort; port++ {
		r := &a.ranges[0]
		if lowEphemeral <= port && port <= highEphemeral {
			r = &a.ranges[1]
		}
		r.all = append(r.all, port)
	}
	for i := range a.ranges {
		if r := &a.ranges[i]; len(r.all) > 0 {
			r.next = n % len(r.all)
		}
	}
	return a
}

// Take allocates a port.
func (a *Allocator) Take() (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.ranges {
		r := &a.ranges[i]
		for range r.all {
			port := r.all[r.next]
			r.next = (r.next + 1) % len(r.all)
			if a.tryTake(port) {
				return port, nil
			}
		}
	}
	return 0, errNoPort
}

// TakeFixed allocates the port that a service names. With 0 it is [Allocator.Take].
func (a *Allocator) TakeFixed(port int) (int, error) {
	if port == 0 {
		return a.Take()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, used := a.used[port]; used {
		return 0, fmt.Errorf("allocate port %d: another instance has it, and a fixed port allows one instance a server", port)
	}
	if listenedOn(port) {
		return 0, fmt.Errorf("allocate port %d: another process listens on it: end that process, or change the service's port", port)
	}
	// Without the claim the start goes on: a child that ten is starting may still hold the last run's.
	release, ok := a.claim(port)
	if !ok {
		release = func() {}
	}
	a.used[port] = release
	return port, nil
}

// tryTake takes the port if it is free. The claim comes first: before the program listens,
// another server of the machine could give the port away too, and the requests of one would
// reach the program of the other.
func (a *Allocator) tryTake(port int) bool {
	if _, used := a.used[port]; used {
		return false
	}
	release, ok := a.claim(port)
	if !ok {
		return false
	}
	if !a.CanListen(port) {
		release()
		return false
	}
	a.used[port] = release
	return true
}

// Reserve marks the port of an adopted instance as taken. The server that is about to
// end may still have the claim.
func (a *Allocator) Reserve(port int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, used := a.used[port]; !used {
		release, ok := a.claim(port)
		if !ok {
			release = func() {}
		}
		a.used[port] = release
	}
}

// Free gives a port back.
func (a *Allocator) Free(port int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if release, used := a.used[port]; used {
		release()
		delete(a.used, port)
	}
}

// Close ends every claim. A program that runs keeps its port by listening on it.
func (a *Allocator) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, release := range a.used {
		release()
	}
	clear(a.used)
}

// InUse returns how many ports are taken.
func (a *Allocator) InUse() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.used)
}

// ephemeralPorts returns the range from which the kernel takes the local ports of
// outgoing connections; an empty one where it doesn't say.
func ephemeralPorts() (low, high int) {
	b, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err != nil {
		return 0, -1
	}
	if _, err := fmt.Fscan(strings.NewReader(string(b)), &low, &high); err != nil {
		return 0, -1
	}
	return low, high
}
