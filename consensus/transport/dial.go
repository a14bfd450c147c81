package transport

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"time"
)

// nextPlace is how long a node may be silent at one address before the next one is tried too.
const nextPlace = 250 * time.Millisecond

// Met notes that a node showed its certificate at an address.
func (t *Transport) Met(nodeID, address string) {
	t.met.Store(nodeID, address)
	t.told.Delete(nodeID)
}

// Told notes where a node says that it is. That address is tried first from then on, and next the
// one where the node was met: the node may not know at which address this node reaches it.
func (t *Transport) Told(nodeID, address string) { t.told.Store(nodeID, address) }

// Meetings returns the addresses at which other nodes were met last, or say that they are.
func (t *Transport) Meetings() (out []string) {
	for _, known := range []*sync.Map{&t.told, &t.met} {
		known.Range(func(node, address any) bool {
			if node != t.cfg.NodeID && !slices.Contains(out, address.(string)) {
				out = append(out, address.(string))
			}
			return true
		})
	}
	return out
}

// places returns where a node may be, the likeliest first.
func (t *Transport) places(node, fallback string) []string {
	var out []string
	add := func(address string) {
		if address != "" && !slices.Contains(out, address) {
			out = append(out, address)
		}
	}
	for _, known := range []*sync.Map{&t.told, &t.met} {
		if address, ok := known.Load(node); ok {
			add(address.(string))
		}
	}
	for _, address := range t.cfg.AddressesOf(node) {
		add(address)
	}
	if t.cfg.AddressOf != nil {
		if address, ok := t.cfg.AddressOf(node); ok {
			add(address)
		}
	}
	add(fallback)
	return out
}

// dial connects to a node at one of the addresses that are known for it, or at fallback. When it
// returns, the peer has proven that it is the wanted node. An error is that of the likeliest
// address.
func (t *Transport) dial(ctx context.Context, node, fallback, proto string) (net.Conn, error) {
	places := t.places(node, fallback)
	switch len(places) {
	case 0:
		return nil, t.failDial(node, "", ErrNoAddress)
	case 1:
		return t.dialAt(ctx, node, places[0], proto)
	}
	return t.dialEach(ctx, node, places, proto)
}

// dialEach tries one address after the other. The next one begins when the one before has failed,
// or has been silent for a while.
func (t *Transport) dialEach(ctx context.Context, node string, places []string, proto string) (net.Conn, error) {
	type try struct {
		place int
		conn  net.Conn
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	var trying sync.WaitGroup
	tried := make(chan try, len(places))
	defer func() {
		cancel()
		trying.Wait()
		close(tried)
		for late := range tried {
			if late.conn != nil {
				_ = late.conn.Close()
			}
		}
	}()
	next := time.NewTimer(0)
	defer next.Stop()
	var likeliest error
	for begun, failed := 0, 0; failed < len(places); {
		select {
		case got := <-tried:
			if got.err == nil {
				return got.conn, nil
			}
			if got.place == 0 {
				likeliest = got.err
			}
			failed++
			next.Reset(0)
		case <-next.C:
			if begun == len(places) {
				continue
			}
			i := begun
			begun++
			trying.Go(func() {
				c, err := t.dialAt(ctx, node, places[i], proto)
				tried <- try{i, c, err}
			})
			next.Reset(nextPlace)
		}
	}
	return nil, likeliest
}

// dialAt connects to a node at an address, or to any node of the cluster there if node is "".
func (t *Transport) dialAt(ctx context.Context, node, address, proto string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.DialTimeout)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)() //nolint:contextcheck // ends with the caller or with t
	raw, err := t.dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, t.failDial(node, address, err)
	}
	c, ok := t.conns.dialled(raw)
	if !ok {
		return nil, t.failDial(node, address, ErrClosed)
	}
	tc := tls.Client(c, t.clientConfig(node, proto))
	if err := t.provePeer(ctx, tc, c, node); err != nil {
		_ = c.Close()
		return nil, t.failDial(node, address, err)
	}
	t.Met(c.peer, address)
	t.conns.use(c, t.metrics.connection(proto, "out"))
	return tc, nil
}
