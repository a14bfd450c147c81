package capture

import (
	"sync"
	"time"
)

const (
	// After heldLong somebody should know that a program is held back. A shorter burst, at its start
	// for example, is nothing unusual.
	heldLong = 5 * time.Second
	// It may print freely for heldPause in between and still counts as held back.
	heldPause = time.Second
)

// Budget is what an instance may print: it is shared by its streams.
type Budget struct {
	bucket bucket

	mu           sync.Mutex
	since, until time.Time // held back, with short pauses
}

// NewBudget returns a full budget for one instance.
func (p *Pump) NewBudget() *Budget {
	return &Budget{bucket: newBucket(p.cfg.Limits.InstanceRate, p.cfg.Limits.InstanceBurst)}
}

// hold notes that the instance is held back for d.
func (b *Budget) hold(now time.Time, d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.After(b.until) {
		b.since = now
	}
	b.until = now.Add(d + heldPause)
}

// Held reports whether the instance prints so much that it has been held back for a while.
func (b *Budget) Held(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !now.After(b.until) && now.Sub(b.since) >= heldLong
}
