package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/health"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// PrivateReadiness is implemented by a Readiness that looks into private networks.
type PrivateReadiness interface {
	WaitPrivate(ctx context.Context, p health.Private, socket string) (api.Endpoint, error)
}

// defaultPrivatePort is $PORT in a private network, unless the service or its image names a port.
const defaultPrivatePort = 8080

// wantedPorts returns the ports on which the program of a run says that it listens; none if it does not say.
func wantedPorts(r *run) []int {
	if r.app.image == nil {
		return nil
	}
	if port, err := strconv.ParseUint(r.app.image.Variables()["PORT"], 10, 16); err == nil && port != 0 {
		return []int{int(port)}
	}
	return r.app.image.Ports
}

func (a *Agent) isPrivate(svc *api.Service) bool {
	return svc.Network == api.NetworkPrivate && a.cfg.Networks != nil
}

// takePort gives a run its port, and its private network if it has one.
func (a *Agent) takePort(svc *api.Service, r *run) (err error) {
	if !a.isPrivate(svc) {
		r.rec.Port, err = a.ports.TakeFixed(svc.NodePort())
		return err
	}
	n, err := a.cfg.Networks.Open(r.rec.Ref)
	if err != nil {
		return err
	}
	r.network, r.rec.Network, r.rec.Port = n, n.ID, defaultPrivatePort
	if svc.Port != 0 {
		r.rec.Port = svc.Port
	} else if wanted := slices.SortedStableFunc(slices.Values(wantedPorts(r)), health.ComparePorts); len(wanted) > 0 {
		r.rec.Port, r.rec.Exposed = wanted[0], wanted[:min(len(wanted), mostExposed)]
	}
	return nil
}

// mostExposed bounds the ports in a record, which has a fixed size.
const mostExposed = 16

// freePort undoes takePort and adoptPort.
func (a *Agent) freePort(r *run) {
	switch {
	case r.network != nil:
		a.cfg.Networks.End(r.network)
	case r.rec.Network == "" && r.rec.Port != 0:
		a.ports.Free(r.rec.Port)
	}
}

// adoptPort takes over the port or the private network of an adopted run. A program whose network is not
// found fails its health checks, and is restarted.
func (a *Agent) adoptPort(r *run) {
	if r.rec.Network == "" {
		a.ports.Reserve(r.rec.Port)
	} else if r.proc != nil && a.cfg.Networks != nil {
		n, err := a.cfg.Networks.Adopt(r.rec.Ref, r.rec.Network, r.proc.Handle().PID)
		if err == nil {
			r.network = n
		}
		a.logError("private network not adopted", r.rec.Ref, err)
	}
}

// enterNetwork has a program start in a private network; n may be nil.
func enterNetwork(spec *driver.Spec, n *network.Network) {
	if n != nil {
		spec.Net, spec.Hosts, spec.Resolver = n.File(), n.Hosts(), n.ResolverConfig()
	}
}

// joinNetwork has a command start in the private network of its instance, if the service has such networks.
func (x *execution) joinNetwork() (leave func(), err error) {
	if !x.agent.isPrivate(x.svc) {
		return func() {}, nil
	}
	n, err := x.agent.cfg.Networks.Join(x.ref)
	if err != nil {
		return nil, err
	}
	enterNetwork(&x.spec, n)
	return func() { x.agent.cfg.Networks.Leave(n) }, nil
}

// listening returns the function that waits until the program accepts connections. The function may be
// called from any goroutine.
func (s *supervisor) listening() func(context.Context) (api.Endpoint, error) {
	rec, n, svc, owns := s.run.rec, s.run.network, s.m.Service, s.owns()
	return func(ctx context.Context) (api.Endpoint, error) {
		if rec.Network == "" {
			return s.agent.cfg.Readiness.Wait(ctx, rec.Port, rec.Socket, owns)
		}
		inside, ok := s.agent.cfg.Readiness.(PrivateReadiness)
		if !ok || n == nil {
			return api.Endpoint{}, fmt.Errorf("look into the private network: %w", errors.ErrUnsupported)
		}
		ports := portsOf(svc, &rec)
		ports.Late = func(port int, waited time.Duration) {
			s.agent.cfg.Logger.Warn("a start has waited for a likelier port: set port in the service", "instance", rec.Ref, "port", port, "waited", waited)
		}
		return inside.WaitPrivate(ctx, health.Private{ID: n.ID, Address: n.Address, Ten: network.Resolver, Do: n.Do, Ports: ports}, rec.Socket)
	}
}

func portsOf(svc *api.Service, rec *records.Record) health.Ports {
	p := health.Ports{Wanted: rec.Exposed, Only: svc.Port != 0, Declared: len(rec.Exposed) > 0, Patience: svc.StartupTimeout.Std() / 2}
	if !p.Declared {
		p.Wanted = []int{rec.Port}
	}
	return p
}
