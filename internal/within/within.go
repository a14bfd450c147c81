// Package within bounds work and pauses by a duration.
package within

import (
	"context"
	"time"
)

// Limit calls f with a context that ends after d, and not with ctx.
func Limit(ctx context.Context, d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d)
	defer cancel()
	return f(ctx)
}

// Pause waits for d and reports true. It reports false as soon as ctx ends.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Poll waits until done reports true or fails. It is for what the kernel finishes within moments and
// does not announce.
func Poll(ctx context.Context, done func() (bool, error)) error {
	for pause := 50 * time.Microsecond; ; pause = min(2*pause, 10*time.Millisecond) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !Pause(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}
