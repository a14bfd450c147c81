package managed

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
)

const (
	// nameWait is how long a create waits for the object that has its name. The same apply may be
	// about to remove that object, which has another address or another index in a list. It won't
	// any more once it has had nothing else under way for nameIdle, unless it waits for other
	// providers.
	nameWait = time.Minute
	nameIdle = 10 * time.Second
	namePoll = 250 * time.Millisecond
	// leaveIdle is how long a resource that can't be removed waits for a create of its name.
	leaveIdle = 2 * time.Second
)

// Create puts an object that must not exist yet. It writes the state before it waits for anything.
func (r *Resource[M, O, P]) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	ctx, ch := r.begin(ctx, req.Plan.Raw, req.Plan.Get, timeouts.Value.Create, true, &resp.Diagnostics)
	if ch == nil {
		return
	}
	defer ch.end()
	c, m, want := ch.client, &ch.model, ch.object
	none := tfsdk.State{Schema: req.Plan.Schema}
	if !r.secrets(ctx, Secrets[O]{Config: req.Config, Plan: req.Plan, State: none, To: want}, &resp.Diagnostics) {
		return
	}
	got, err := r.create(ctx, c, want)
	if err != nil {
		r.remote.Report(ctx, &resp.Diagnostics, r.kind.Schema, "Cannot create "+r.name(want), err)
		return
	}
	r.save(ctx, c, m, want, got, saved[M]{state: &resp.State, identity: resp.Identity, private: resp.Private, diags: &resp.Diagnostics})
	r.wait(ctx, c, m, got, true, &resp.State, resp.Private, &resp.Diagnostics)
}

// create puts an object as soon as its name is free. It never takes over an existing object,
// however alike: a destroy would later remove somebody else's object. When the answer of a create
// is lost the client repeats it, and the cluster recognizes it.
func (r *Resource[M, O, P]) create(ctx context.Context, c *client.Client, want *O) (*O, error) {
	patience, cancel := context.WithTimeout(ctx, nameWait)
	defer cancel()
	writing, done := withGrace(ctx)
	defer done()
	for {
		got, err := r.kind.Put(writing, c, want, new(uint64))
		if !IsCode(err, api.CodeStaleRevision) {
			return got, err
		}
		offer, err := r.untilFree(patience, c, want)
		if err != nil {
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil, ctx.Err()
			}
			return nil, err
		}
		if offer != nil {
			got, err := r.kind.Put(writing, c, want, offer.Revision)
			offer.Taken <- err
			return got, err
		}
	}
}

// offer gives an object that can't be removed to a create that waits for its name: the resource may
// have been renamed. Without such a create it returns why.
func (r *Resource[M, O, P]) offer(ctx context.Context, o *O, known *uint64, why error) error {
	inVain, resume := remote.InVain(ctx, leaveIdle)
	defer resume()
	offer := remote.Offer{Revision: known, Taken: make(chan error, 1)}
	for {
		select {
		case r.remote.Offers(r.name(o)) <- offer:
			return <-offer.Taken
		case <-time.After(namePoll):
			if inVain() {
				return why
			}
		case <-ctx.Done():
			return why
		}
	}
}

// untilFree returns nil once the name of an object may be free, or the offer of the resource that
// has the object now. The error says why the name won't be free.
func (r *Resource[M, O, P]) untilFree(ctx context.Context, c *client.Client, want *O) (*remote.Offer, error) {
	inVain, resume := remote.InVain(ctx, nameIdle)
	defer resume()
	for {
		select {
		case offer := <-r.remote.Offers(r.name(want)):
			return &offer, nil
		case <-time.After(namePoll):
		case <-ctx.Done():
			return nil, r.errTaken(want)
		}
		got, err := r.kind.Get(ctx, c, r.kind.KeyOf(want))
		switch {
		case ctx.Err() != nil:
			return nil, r.errTaken(want)
		case IsCode(err, api.CodeNotFound):
			return nil, nil
		case err != nil:
			return nil, err
		}
		if r.kind.Claim != nil {
			if err := r.kind.Claim(got); err != nil {
				return nil, err
			}
		}
		if inVain() {
			return nil, r.errTaken(want)
		}
	}
}

// errTaken is the error of a create whose name another object has.
func (r *Resource[M, O, P]) errTaken(want *O) error {
	return api.Errorf(api.CodeConflict, `%s exists already, and this apply does not remove it first.

If the resource was renamed, add this, with both addresses, and it stays as it is:

  moved {
    from = ten_%[2]s.OLD
    to   = ten_%[2]s.NAME
  }

If it is not in this state, as somebody else has made it, or an apply was killed, import it:

  import {
    to = ten_%[2]s.NAME
    id = %[3]q
  }

If it is to be replaced, leave out create_before_destroy: both would need the name at once`,
		r.name(want), r.kind.Type, strings.Join(r.kind.KeyOf(want), ":"))
}
