package proxy

import (
	"net/http"
	"net/netip"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

// streamNode implements [stream.Node].
type streamNode struct{ p *Proxy }

// Keep implements [stream.Node].
func (n streamNode) Keep(ref api.Ref) func() { return n.p.router.Keep(ref) }

// HasService implements [stream.Node].
func (n streamNode) HasService(name string) bool {
	_, ok := n.p.router.Service(name)
	return ok
}

// Ended writes the line of the access log.
func (n streamNode) Ended(info stream.Info, toClient int64, broken bool) {
	o := n.p.observer
	if o == nil || o.Log == nil || info.Client.Node != "" || n.p.ctx.Err() != nil {
		return
	}
	client, _ := netip.ParseAddrPort(info.Address) // zero is unknown
	v := visit.Visit{
		Client: client.Addr().Unmap(), Method: http.MethodConnect, Scheme: "tcp", Proto: "TCP", Host: info.Host, Path: info.Host,
		Instance: info.Instance, PassedOn: info.Node != "", Status: http.StatusOK, Bytes: toClient, Broken: broken,
		Began: info.Began, Ended: n.p.now(),
	}
	if !info.Client.Outside {
		v.User = info.Client.Name
	}
	o.Log(&v)
}

// ServeStreams makes the TCP connections of the process count at this proxy's gates. The router must
// know the instances by then.
func (p *Proxy) ServeStreams() { p.streams.Serve(streamNode{p}) }
