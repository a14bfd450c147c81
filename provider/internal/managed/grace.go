package managed

import (
	"context"
	"errors"
	"time"

	"github.com/tenement-fleet/tenement/internal/within"
)

// answerGrace is how long a write may take after Ctrl-C or the time-out.
const answerGrace = 3 * time.Second

// withGrace returns a context for a write, which ends answerGrace after ctx. The cluster may have
// made the write already, and without the answer the state would lack the object.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || errors.Is(ctx.Err(), context.Canceled) {
		return context.WithCancel(ctx)
	}
	late, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(answerGrace))
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) && within.Pause(late, answerGrace) {
			cancel()
		}
	})
	return late, func() { stop(); cancel() }
}
