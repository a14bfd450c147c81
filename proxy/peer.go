package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// The fields by which nodes tell each other about a request that one passes on to another. Those of
// clients are dropped.
const (
	// HeaderInstance names the instance that a request between nodes is for.
	HeaderInstance = "Tenement-Instance"
	// headerExpects says that the client itself asked for 100 Continue. Between nodes every body
	// that is still on its way waits for that, so that a refused request can still go elsewhere.
	headerExpects = "Tenement-Expects"
	// headerMoved, on a 421, says that the instance is not on the node that was asked.
	headerMoved = "Tenement-Moved"
)

// peerDial bounds making a connection to another node. A slower node counts as down.
const peerDial = 2 * time.Second

// movedPause is how long the routing tables of two nodes are given to agree.
const movedPause = 20 * time.Millisecond

// errMoved means that the other node does not have the instance, or not any more.
var errMoved = fmt.Errorf("%w: the instance is on another node", upstream.ErrNotSent)

// errMovedOn ends a request from a peer whose instance is not on this node, or not any more.
var errMovedOn = &failure{status: http.StatusMisdirectedRequest, text: textUnavailable}

// Peers reaches the other nodes.
type Peers interface {
	// Dial connects to a node's peer port, for HTTP/2 or for HTTP/1.1. It returns once both sides
	// have proven who they are.
	Dial(ctx context.Context, node string, http2 bool) (net.Conn, error)
}

// poolConfig returns how the connections to an endpoint are made.
func (p *Proxy) poolConfig(ep api.Endpoint) upstream.Config {
	cfg := p.upstream
	if ep.Network == route.PeerNetwork {
		cfg.Dial = func(ctx context.Context, http2 bool) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, peerDial)
			defer cancel()
			return p.peers.Dial(ctx, ep.Address, http2)
		}
	}
	return cfg
}

// NotHere answers a request from another node whose instance is not on this node, or not yet. The
// other node then looks again where the instance is.
func NotHere(w http.ResponseWriter) {
	w.Header().Set(headerMoved, "1")
	w.WriteHeader(http.StatusMisdirectedRequest)
}

// RefusePeerWakes makes ServePeer refuse the requests that need a wake, before a hand-over. The
// other node repeats them until the successor answers.
func (p *Proxy) RefusePeerWakes() { p.noPeerWakes.Store(true) }

// ServePeer serves a request that another node passes on. It believes what that node says about the
// client. If the instance is not here the answer is 421: such a request never goes to a third node.
func (p *Proxy) ServePeer(w http.ResponseWriter, r *http.Request) {
	ref, err := api.ParseRef(r.Header.Get(HeaderInstance))
	if err != nil {
		if !p.serveStream(w, r) {
			p.fail(w, r, &failure{status: http.StatusBadRequest, text: textBadRequest, cause: err})
		}
		return
	}
	if p.noPeerWakes.Load() && !p.router.IsOpen(ref) {
		NotHere(w)
		return
	}
	m := route.Match{Kind: route.Direct, ID: ref.ID}
	if s, ok := p.router.Service(ref.Service); ok {
		m.Service = s
		m.Target, _ = s.Target(ref.ID)
	}
	if m.Target == nil || !m.Target.Here() {
		w.Header().Set(headerMoved, "1")
		p.fail(w, r, errMovedOn)
		return
	}
	p.forward(w, r, m, true) //nolint:contextcheck // the request carries it
}

// unreached handles a request of which nothing has reached another node. It reports whether to try
// again: until the node is back, or the instance is placed elsewhere.
func (c *call) unreached(backend *route.Backend, err error) bool {
	if backend.Peer == nil || !errors.Is(err, upstream.ErrNotSent) || time.Now().After(c.holdLimit()) {
		return false
	}
	if !errors.Is(err, errMoved) {
		backend.Peer.Suspect()
		return true
	}
	return c.sleep(movedPause) == nil
}

// peerDeadline returns the deadline for the first byte from another node, which may have to wake the
// instance first.
func (c *call) peerDeadline() time.Time {
	return time.Now().Add(c.spec.StartupTimeout.Std() + c.p.allowance + c.claimed.MigrationTime() + c.spec.RequestTimeout.Std())
}
