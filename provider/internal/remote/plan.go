package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// dryRunTimeout bounds one dry run: a plan is possible without.
const dryRunTimeout = 30 * time.Second

// planned is what is known of the plan under way.
type planned struct {
	mu       sync.Mutex
	services map[string]*api.Service // that the plan puts; nil if not all of a service is known
	queues   map[string]*queue       // by service
	routes   map[string]*api.Route   // existing routes as the plan changes them; nil: removed
	gone     bool                    // no server answered: don't ask again
}

// queue holds the instances that wait while a dry run of their service is under way. The next dry
// run is for all of them.
type queue struct {
	busy    bool
	waiting []*ask
}

type ask struct {
	instance  *api.Instance
	done      chan struct{}
	decisions []api.Decision
	err       error
}

// WillPut stores a service for the dry runs of the same plan. The service is nil if not all of it
// is known yet.
func (r *Remote) WillPut(name string, s *api.Service) {
	r.plans.mu.Lock()
	defer r.plans.mu.Unlock()
	r.plans.services[name] = s
}

// WillRoute stores how the plan changes an existing route: nil if it removes the route, or if
// that is not known yet.
func (r *Remote) WillRoute(name string, to *api.Route) {
	r.plans.mu.Lock()
	defer r.plans.mu.Unlock()
	r.plans.routes[name] = to
}

// planTogether is how long the plan of a route waits for the plan of another one. Terraform makes
// them at the same time.
const planTogether = time.Second

// InWay reports whether the existing route have has a host and path that want needs, and keeps it
// by the plan. It returns false in an apply, where Terraform plans each change again: there
// [PutRoute] finds out.
func (r *Remote) InWay(ctx context.Context, want, have *api.Route) bool {
	if want.Name == have.Name || !share(want, have) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, planTogether)
	defer cancel()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		r.plans.mu.Lock()
		to, planned := r.plans.routes[have.Name]
		r.plans.mu.Unlock()
		if planned {
			return to != nil && share(want, to)
		}
		if r.work.begun() {
			return false
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return true
		}
	}
}

// supposed returns the service that the plan puts, if any, and whether a dry run is possible.
func (r *Remote) supposed(service string) (*api.Service, bool) {
	if !r.Known() {
		return nil, false
	}
	r.plans.mu.Lock()
	defer r.plans.mu.Unlock()
	s, planned := r.plans.services[service]
	return s, !r.plans.gone && (s != nil || !planned)
}

// PlanInstance asks the server where an instance would go; the answer is empty if that can't be
// said yet. Dry runs for instances of one service are made together.
func (r *Remote) PlanInstance(ctx context.Context, i *api.Instance) ([]api.Decision, error) {
	if _, ok := r.supposed(i.Service); !ok {
		return nil, nil
	}
	a := &ask{instance: i, done: make(chan struct{})}
	r.plans.mu.Lock()
	q := r.plans.queues[i.Service]
	if q == nil {
		q = &queue{}
		r.plans.queues[i.Service] = q
	}
	q.waiting = append(q.waiting, a)
	if q.busy {
		r.plans.mu.Unlock()
		select {
		case <-a.done:
			return a.decisions, a.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	q.busy = true
	for len(q.waiting) > 0 { // ours, and what has come meanwhile
		batch := q.waiting
		q.waiting = nil
		r.plans.mu.Unlock()
		r.planBatch(ctx, i.Service, batch)
		r.plans.mu.Lock()
	}
	q.busy = false
	r.plans.mu.Unlock()
	return a.decisions, a.err
}

// planBatch makes one dry run for a batch. If it is refused it makes one for each instance, so
// that an error reaches only the instance that causes it.
func (r *Remote) planBatch(ctx context.Context, service string, batch []*ask) {
	req := api.PlanRequest{}
	for _, a := range batch {
		req.Instances = append(req.Instances, a.instance)
	}
	res, err := r.DryRun(context.WithoutCancel(ctx), service, req)
	if err != nil && len(batch) > 1 && api.CodeOf(err) == api.CodeInvalid {
		for _, a := range batch {
			r.planBatch(ctx, service, []*ask{a})
		}
		return
	}
	for _, a := range batch {
		a.decisions, a.err = decisionsOn(res, func(ref api.Ref) bool { return ref == a.instance.Ref() }), err
		close(a.done)
	}
}

// decisionsOn returns what a dry run says of some instances; nothing if there was none.
func decisionsOn(res *api.PlanResult, wanted func(api.Ref) bool) (out []api.Decision) {
	if res == nil {
		return nil
	}
	for _, d := range res.Changes {
		if wanted(d.Ref) {
			out = append(out, d)
		}
	}
	return out
}

// Decisions asks the server where instances would go if a request were made; see [Remote.DryRun].
func (r *Remote) Decisions(ctx context.Context, service string, req api.PlanRequest, wanted func(api.Ref) bool) ([]api.Decision, error) {
	res, err := r.DryRun(ctx, service, req)
	return decisionsOn(res, wanted), err
}

// DryRun asks the server where the objects of a request would go, with the service as the plan puts
// it. The result is nil if that can't be said yet.
func (r *Remote) DryRun(ctx context.Context, service string, req api.PlanRequest) (*api.PlanResult, error) {
	s, ok := r.supposed(service)
	if !ok {
		return nil, nil
	}
	if req.Service == nil {
		req.Service = s
	}
	ctx, cancel := context.WithTimeout(ctx, dryRunTimeout)
	defer cancel()
	return r.client.Plan(ctx, req)
}

// Subject is the object that a dry run was made for, in messages and in the schema.
type Subject struct {
	Name    string // "instance web:blue"
	Service string
	In      Schema
	// Blame returns the attribute that causes the reason for which a node can't take the object.
	Blame func(reason string) path.Path
	// Firm makes it an error that no node can take the object; otherwise it is a warning.
	Firm bool
}

// ReportDecisions adds what a dry run has found to the diagnostics: instances that no node can
// take, or its error.
func (r *Remote) ReportDecisions(ctx context.Context, diags *diag.Diagnostics, s Subject, decisions []api.Decision, err error) {
	if err != nil {
		r.reportPlanError(ctx, diags, s, err)
		return
	}
	nowhere := 0
	var first *api.Decision
	for n := range decisions {
		if decisions[n].Node == "" || decisions[n].Waits {
			if nowhere++; first == nil {
				first = &decisions[n]
			}
		}
	}
	if first == nil {
		return
	}
	detail := WhyNowhere(first)
	if len(decisions) > 1 {
		detail = fmt.Sprintf("%d of its %d instances could not start. %s", nowhere, len(decisions), detail)
	}
	at := path.Root("service")
	for _, e := range first.Excluded {
		at = s.Blame(e.Reason)
	}
	summary := "No node can take " + s.Name
	if first.Waits { // an instance that replaces another one goes on with its data
		summary = "A server that is gone has the data of " + s.Name
	}
	if s.Firm {
		diags.AddAttributeError(at, summary, detail+"\n\nThat is how the cluster is now. With wait_for = \"none\" it is created anyway, and waits for a node.")
	} else {
		diags.AddAttributeWarning(at, summary, detail)
	}
}

// WhyNowhere says why no node takes an instance.
func WhyNowhere(d *api.Decision) string {
	parts := make([]string, 0, len(d.Excluded))
	for _, e := range d.Excluded {
		unit := "nodes"
		if e.Nodes == 1 {
			unit = "node"
		}
		parts = append(parts, fmt.Sprintf("%s (%d %s)", e.Reason, e.Nodes, unit))
	}
	if len(parts) == 0 {
		return Sentence(fmt.Sprintf("%s: %s", d.Ref, d.Reason))
	}
	return fmt.Sprintf("%s: %s. Reasons: %s.", d.Ref, d.Reason, strings.Join(parts, ", "))
}

func (r *Remote) reportPlanError(ctx context.Context, diags *diag.Diagnostics, s Subject, err error) {
	var un *client.UnreachableError
	switch code := api.CodeOf(err); {
	case errors.As(err, &un) || errors.Is(err, context.DeadlineExceeded) || code == api.CodeUnavailable:
		r.plans.mu.Lock()
		told := r.plans.gone
		r.plans.gone = true
		r.plans.mu.Unlock()
		if !told {
			diags.AddWarning("The plan is not checked against the cluster", Sentence(err.Error())+
				" That is fine if the servers are started by the same apply.")
		}
	case code == api.CodeNotFound:
		diags.AddAttributeWarning(path.Root("service"), fmt.Sprintf("There is no service %s yet", s.Service),
			"It has to be there when "+s.Name+" is created. If this configuration has it, refer to it, as in service = ten_service.NAME.name, so that it comes first.")
	default:
		r.Report(ctx, diags, s.In, "The cluster would not take "+s.Name, err)
	}
}
