package main

import (
	"context"
	"fmt"
	"net"
	"time"
)

const (
	idleConns = 10_000
	idleBar   = 100e6 // bytes
	// idleFor is how long the connections are idle before the memory is read.
	idleFor = 5 * time.Second
)

// benchIdle measures ten's resident memory under keep-alive connections that have each made one request.
func benchIdle(ctx context.Context, b *bench) error {
	want := b.scaled(idleConns)
	count, err := allowedConns(want)
	if err != nil {
		return err
	}
	fmt.Printf("\n| connections | before | with %d | growth | each | with %d | bar |\n| --- | --- | --- | --- | --- | --- | --- |\n", count, idleConns)
	for _, lane := range []string{"true", "false"} {
		for _, how := range []way{plain, overTLS} {
			name := map[way]string{plain: "plain", overTLS: "TLS"}[how] + when(lane == "false", ", lane off")
			before, with, err := b.holdIdle(ctx, how, count, "TENEMENT_FAST_LANE="+lane)
			if err != nil {
				return fmt.Errorf("hold connections (%s): %w", name, err)
			}
			each := (with - before) / float64(count)
			whole := before + each*idleConns
			fmt.Printf("| %s | %.0f MB | %.0f MB | %.0f MB | %.1f KB | %.0f MB | %.0f MB: %s |\n", name,
				before/1e6, with/1e6, (with-before)/1e6, each/1e3, whole/1e6, idleBar/1e6, met(whole <= idleBar))
		}
	}
	return nil
}

// holdIdle returns the resident memory of a new server in bytes, before the connections and with them.
func (b *bench) holdIdle(ctx context.Context, how way, count int, env string) (before, with float64, err error) {
	t, err := b.startTen(ctx, how, env)
	if err != nil {
		return 0, 0, err
	}
	defer t.stop()
	before = float64(rss(t.pids[0]))
	// One address may have only a quarter of the connections.
	callers, err := t.callers(ctx, count, smallBuffer, func(i int) net.IP { return net.IPv4(127, 1, 0, byte(1+i%8)) })
	if err != nil {
		return 0, 0, err
	}
	defer hangUp(callers)
	time.Sleep(idleFor)
	with = float64(rss(t.pids[0]))
	// A connection that the server had closed would have cost it nothing.
	return before, with, inParallel(count, func(i int) error { return callers[i].ask(get(smallAnswer)) })
}
