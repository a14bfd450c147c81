package proxy

import "context"

// Settle is the released form of [Proxy.AwaitWakes].
//
// Deprecated: use AwaitWakes.
func (p *Proxy) Settle(ctx context.Context) error { return p.AwaitWakes(ctx) }
