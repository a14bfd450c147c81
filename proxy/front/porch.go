package front

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/internal/epoll"
)

// porch holds a Server's greetings while they wait. They have no goroutine and no timer meanwhile,
// because 10,000 goroutines alone cost 100 MB.
type porch struct {
	news  *epoll.Set
	every time.Duration // between sweeps

	mu       sync.Mutex
	held     map[uint32]*greeting
	last     uint32 // id
	sweeping bool
}

// add returns the id under which news of a greeting is reported.
func (p *porch) add(g *greeting) uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.last++; p.held[p.last] != nil; {
		p.last++
	}
	p.held[p.last] = g
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(p.every, p.sweep)
	}
	return p.last
}

func (p *porch) remove(id uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.held, id)
}

// tell lets a greeting look at what has arrived.
func (p *porch) tell(id uint32, _ epoll.News) {
	p.mu.Lock()
	g := p.held[id]
	p.mu.Unlock()
	if g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.proceed()
	}
}

// sweep ends the greetings whose time is over. It repeats until the porch is empty.
func (p *porch) sweep() {
	p.mu.Lock()
	held := slices.Collect(maps.Values(p.held))
	p.mu.Unlock()
	now := time.Now()
	for _, g := range held {
		g.expire(now)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sweeping = len(p.held) > 0; p.sweeping {
		time.AfterFunc(p.every, p.sweep)
	}
}
