package replica

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// compareDiscount is how many bytes that are only compared count as one.
const compareDiscount = 8

// Limit bounds the speed of all captures and restores that share it. A nil Limit bounds nothing.
type Limit struct{ bytes *rate.Limiter }

// NewLimit returns a limit, or nil for a rate of 0. A byte that is only compared counts an eighth.
func NewLimit(bytesPerSecond int64) *Limit {
	if bytesPerSecond <= 0 {
		return nil
	}
	return &Limit{rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(chunks.MaxSize, bytesPerSecond/10)))}
}

// wait takes at most a chunk's size. Its error is always the context's, unlike that of WaitN.
func (l *Limit) wait(ctx context.Context, n int) error {
	if l == nil {
		return context.Cause(ctx)
	}
	turn := l.bytes.ReserveN(time.Now(), n)
	if delay := turn.Delay(); delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			turn.Cancel()
		}
	}
	return context.Cause(ctx)
}
