package wake

import "context"

// Settle is the released form of [Queue.AwaitEmpty].
//
// Deprecated: use AwaitEmpty.
func (q *Queue) Settle(ctx context.Context) error { return q.AwaitEmpty(ctx) }
