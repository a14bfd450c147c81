package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// DefaultPauseLimit is how long a paused route may hold a request.
const DefaultPauseLimit = 30 * time.Second

// retryMaintenance is the Retry-After of a route under maintenance.
const retryMaintenance = time.Minute

// awaitRoute returns where a request goes. It waits while the request's route is paused. A guard judges
// the request before the pause and after it. The error is a *failure, for instance of a route under
// maintenance, or errClientGone.
func (p *Proxy) awaitRoute(r *http.Request) (route.Match, error) {
	var until time.Time
	m, err := p.match(r)
	for err == nil && m.Kind == route.Routed {
		spec := m.Route.Spec()
		switch spec.Mode {
		case api.RouteMaintenance:
			f := &failure{status: http.StatusServiceUnavailable, text: textMaintenance, retryAfter: retryMaintenance}
			if spec.Message != "" {
				f.text = spec.Message
			}
			return m, f
		case api.RoutePause:
			if until.IsZero() {
				until = time.Now().Add(p.pauseLimit)
			}
			if err := p.pause(r.Context(), spec.Name, time.Until(until)); err != nil {
				return m, err
			}
			m, err = p.match(r)
		default:
			return m, nil
		}
	}
	return m, err
}

// pause holds a request while its route is paused.
func (p *Proxy) pause(ctx context.Context, name string, limit time.Duration) error {
	err := p.pauses.Wait(ctx, api.Ref{Service: name}, limit)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errClientGone
	}
	f := &failure{status: http.StatusServiceUnavailable, text: textPaused, retryAfter: retryHeld, cause: err}
	if e, ok := errors.AsType[*api.Error](err); ok && e.RetryAfter > 0 {
		f.text, f.retryAfter = textBusy, e.RetryAfter.Std()
	}
	return f
}

// resumed returns a function that returns when a route is not paused, or not any more. To the queue
// this is the start that all requests held by the route wait for.
func resumed(router *route.Router) func(context.Context, api.Ref) error {
	return func(ctx context.Context, ref api.Ref) error {
		for {
			rt, ok := router.Route(ref.Service)
			if !ok || rt.Spec().Mode != api.RoutePause {
				return nil
			}
			select {
			case <-rt.Replaced():
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

// pick returns the instance to try next for a request that names none.
func (c *call) pick() *route.Target {
	if c.among != nil {
		return c.among.Pick(c.avoid)
	}
	if c.route == nil {
		if c.picker != nil {
			return c.picker(c.avoid)
		}
		return c.service.Pick(c.avoid)
	}
	for range 1 + maxCrashes {
		target := c.route.Pick(c.avoid)
		if target == nil || c.setService(target.Service()) {
			return target
		}
		c.avoid = target
	}
	return nil
}

// rematch matches the request again if its route was replaced since. It reports whether it did: then
// the new route may have a backend, although those of the old one may be gone.
func (c *call) rematch() (bool, error) {
	if c.route == nil {
		return false, nil
	}
	select {
	case <-c.route.Replaced():
	default:
		return false, nil
	}
	m, err := c.p.awaitRoute(c.r)
	if err != nil || m.Kind != route.Routed {
		return false, err
	}
	c.route, c.avoid = m.Route, nil
	return true, nil
}

// setService counts the request as one of a service that its route leads to; false if the service was
// deleted meanwhile.
func (c *call) setService(s *route.Service) bool {
	spec := s.Spec()
	if spec == nil {
		return false
	}
	if c.service != s {
		c.metrics.inFlight.Dec()
		c.metrics = s.Attached(c.p.metrics.open).(*serviceMetrics)
		c.metrics.inFlight.Inc()
	}
	c.service, c.spec = s, spec
	return true
}

// noBackend returns why no instance can take the request.
func (c *call) noBackend() *failure {
	f := &failure{status: http.StatusServiceUnavailable, text: textNoBackend, retryAfter: retryHeld}
	switch {
	case c.route == nil:
		f.cause = fmt.Errorf("service %s has no instance in weighted traffic", c.service.Name())
	case c.route.Weightless():
		f.text, f.cause = textNoWeight, fmt.Errorf("route %s: all its backends have the weight 0", c.route.Spec().Name)
	default:
		f.text, f.cause = textNoRoute, fmt.Errorf("route %s: none of its backends has an instance in weighted traffic", c.route.Spec().Name)
	}
	return f
}
