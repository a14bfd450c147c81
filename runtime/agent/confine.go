package agent

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/limits"
)

// Limits bounds what instances take of the node.
type Limits interface {
	// New returns the directory of the cgroup for a new run; nil for none.
	New(ref api.Ref, svc *api.Service, level api.Isolation) (*os.File, error)
	// Tighten applies the limits that a start must not meet, once the program runs.
	Tighten(ref api.Ref, svc *api.Service) error
	// Hits returns how often the limits of the present run were met.
	Hits(ref api.Ref) limits.Hits
	// Remove ends what is left of a run, and removes its cgroup.
	Remove(ref api.Ref) error
}

// noLimits has no limits.
type noLimits struct{}

func (noLimits) New(api.Ref, *api.Service, api.Isolation) (*os.File, error) { return nil, nil } //nolint:nilnil // none
func (noLimits) Tighten(api.Ref, *api.Service) error                        { return nil }
func (noLimits) Hits(api.Ref) limits.Hits                                   { return limits.Hits{} }
func (noLimits) Remove(api.Ref) error                                       { return nil }

// driverOf returns the driver for the first level of a service that works on this machine. If none
// works it returns the last one, whose Start says why.
func (a *Agent) driverOf(ctx context.Context, svc *api.Service) (driver.Driver, error) {
	var last driver.Driver
	for _, level := range svc.Levels() {
		d := a.cfg.Drivers[level]
		if d == nil {
			continue
		}
		if last = d; len(svc.IsolationFallbacks) == 0 || a.works(ctx, d) {
			return d, nil
		}
	}
	if last == nil {
		return nil, fmt.Errorf("isolation %q: %w", svc.Isolation, driver.ErrUnsupported)
	}
	return last, nil
}

// works reports whether a driver works here. One that has worked is not asked again.
func (a *Agent) works(ctx context.Context, d driver.Driver) bool {
	if _, ok := a.worked.Load(d.Name()); ok {
		return true
	}
	if err := d.Probe(ctx); err != nil {
		a.cfg.Logger.Debug("isolation level does not work here", "level", d.Name(), "error", err)
		return false
	}
	a.worked.Store(d.Name(), true)
	return true
}

// confine adds to spec the program's user, its limits and what it may see. The caller closes
// spec.Cgroup.
func (a *Agent) confine(ref api.Ref, svc *api.Service, p place, d driver.Driver, spec *driver.Spec) error {
	err := a.isolate(ref, svc, p, d, spec)
	if err == nil {
		spec.Cgroup, err = a.cfg.Limits.New(ref, svc, d.Name())
	}
	return err
}

// isolate is confine without the cgroup.
func (a *Agent) isolate(ref api.Ref, svc *api.Service, p place, d driver.Driver, spec *driver.Spec) error {
	level := d.Name()
	spec.Data, spec.Socket, spec.Hidden = p.dataDir, p.socketDir, a.cfg.Hidden
	spec.Network, spec.Memory, spec.Pids = svc.NetworkOrHost(), svc.MemoryLimit, limits.Pids(svc, level)
	if level != api.IsolationProcess && spec.Image == nil {
		spec.Root = svc.Rootfs
	}
	for _, m := range svc.Mounts {
		source, target, writable, _ := api.Mount(p.expand(ref, string(m))).Parse() // which it was when it was stored
		spec.Mounts = append(spec.Mounts, driver.Mount{Source: source, Target: target, Writable: writable})
	}
	if level != api.IsolationProcess && !within(p.socket, spec) {
		return &api.FieldError{Field: "socket", Got: p.socket, Want: "a path in its data directory or in a mount that it may write to"}
	}
	if _, confined := d.(driver.Confiner); confined && spec.Image == nil && !driver.Contains(spec.Data, spec.Dir) {
		spec.Writable, spec.Repository = svc.Writable, repository(svc, spec)
	}
	var err error
	if owner, ok := d.(driver.UserOwner); ok && owner.OwnUsers() {
		spec.UID, err = a.users.Own(p.owned, p.socketDir)
		spec.GID = spec.UID
	} else {
		err = a.users.Disown(p.owned)
	}
	return err
}

// within reports whether a program may make a file at a path that ten sees as well.
func within(name string, spec *driver.Spec) bool {
	dirs := []string{spec.Data, spec.Socket}
	for _, m := range spec.Mounts {
		if m.Writable && m.Source == m.Target {
			dirs = append(dirs, m.Target)
		}
	}
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(name, dir+"/") })
}

// systemFirst sorts the system's directories to the front. The others mean little in a rootfs.
func systemFirst(dirs []string) []string {
	system := []string{"/usr/", "/bin", "/sbin", "/nix/", "/gnu/"}
	rank := func(dir string) int {
		if slices.ContainsFunc(system, func(s string) bool { return strings.HasPrefix(dir+"/", s) }) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(dirs, func(a, b string) int { return rank(a) - rank(b) })
	return dirs
}

// hitReason names the limit that ended a program; "" if none did.
func hitReason(svc *api.Service, h limits.Hits) string {
	if h.OOMKills > 0 && svc.MemoryLimit > 0 {
		return fmt.Sprintf("killed because it wanted more memory than its limit of %s", svc.MemoryLimit)
	}
	return ""
}

// joinReasons joins two reasons, either of which may be empty.
func joinReasons(reason, more string) string {
	if reason == "" || more == "" {
		return reason + more
	}
	return reason + "; " + more
}

// recordHits takes in how often limits were met since the program was started.
func (s *supervisor) recordHits(h limits.Hits) {
	periods := int(s.m.Service.HealthInterval.Std() / (100 * time.Millisecond))
	s.starved = h.Throttled-s.hits.Throttled > periods/2
	s.agent.metrics.hits(s.ref.Service, s.hits, h)
	s.hits = h
	s.publish()
}
