package managed

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// The bounds of operations for which the configuration's timeouts say nothing.
const (
	changeTimeout = 10 * time.Minute
	readTimeout   = 2 * time.Minute
)

// change is the creation, update or removal of an object.
type change[M, O any] struct {
	model  M
	object *O // that the model describes
	client *client.Client
	end    func()
}

// begin begins a change, which counts among those under way until it ends. Puts says that it
// removes nothing. What is returned is nil with an error.
func (r *Resource[M, O, P]) begin(
	ctx context.Context, raw tftypes.Value, get func(context.Context, any) diag.Diagnostics, limit timeout, puts bool, diags *diag.Diagnostics,
) (context.Context, *change[M, O]) {
	ch := &change[M, O]{}
	diags.Append(r.kind.get(ctx, raw, &ch.model, get)...)
	if ch.client = r.remote.Client(diags); diags.HasError() {
		return ctx, nil
	}
	ctx, cancel := bounded(ctx, P(&ch.model).Options().Timeouts, limit, changeTimeout, diags)
	if ch.object = r.expand(ctx, &ch.model, diags); ch.object == nil {
		cancel()
		return ctx, nil
	}
	ctx, done := r.remote.Begin(ctx, puts)
	ch.end = func() { done(); cancel() }
	return ctx, ch
}

// The private state has the object's revision, and when the object was created. The revision is no
// attribute: every change by anybody would show in plans. The time of creation distinguishes the
// object from others that have had its name.
const (
	revisionKey = "revision"
	createdKey  = "created"
)

// Read brings the state up to date. It keeps the spelling of what has not changed its meaning.
func (r *Resource[M, O, P]) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m M
	resp.Diagnostics.Append(r.kind.get(ctx, req.State.Raw, &m, req.State.Get)...)
	if resp.Diagnostics.HasError() {
		return
	}
	ctx, cancel := bounded(ctx, P(&m).Options().Timeouts, timeouts.Value.Read, readTimeout, &resp.Diagnostics)
	defer cancel()
	was := r.expand(ctx, &m, &resp.Diagnostics)
	if was == nil {
		return
	}
	// First of all: the framework wants an identity even for an object that is gone, and an older
	// Terraform keeps none.
	r.identify(ctx, resp.Identity, was, &resp.Diagnostics)
	if !r.remote.Known() {
		return
	}
	c := r.remote.Client(&resp.Diagnostics)
	got, err := r.kind.Get(ctx, c, r.kind.KeyOf(was))
	if IsCode(err, api.CodeNotFound) { // the server may be cut off: ask the leader
		got, err = r.kind.Get(client.Consistent(ctx), c, r.kind.KeyOf(was))
	}
	if IsCode(err, api.CodeNotFound) {
		resp.State.RemoveResource(ctx)
		return
	}
	if err != nil {
		r.remote.Report(ctx, &resp.Diagnostics, nil, "Cannot read "+r.name(was), err)
		return
	}
	before := m
	r.track(ctx, nil, &m, got, resp.Private, &resp.Diagnostics)
	r.checkReady(ctx, c, &m, got, resp.Private, &resp.Diagnostics)
	r.save(ctx, c, &m, was, got, saved[M]{state: &resp.State, private: resp.Private, diags: &resp.Diagnostics, before: &before})
}

// Update replaces the object, unless somebody else has changed it since the plan was made.
func (r *Resource[M, O, P]) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	ctx, ch := r.begin(ctx, req.Plan.Raw, req.Plan.Get, timeouts.Value.Update, true, &resp.Diagnostics)
	if ch == nil {
		return
	}
	defer ch.end()
	c, m, want := ch.client, &ch.model, ch.object
	summary := "Cannot update " + r.name(want)
	known := revision(ctx, req.Private, &resp.Diagnostics)
	s := Secrets[O]{Config: req.Config, Plan: req.Plan, State: req.State, To: want}
	from := r.formerKey(ctx, req.State, want, &resp.Diagnostics)
	if r.kind.Secrets != nil {
		key := from
		if key == nil {
			key = r.kind.KeyOf(want)
		}
		var err error
		s.Current, err = r.kind.Get(ctx, c, key)
		if from != nil && IsCode(err, api.CodeNotFound) { // the rename creates it then
			s.Current, err = nil, nil
		}
		if s.Current != nil && known != nil && r.kind.Revision(s.Current) < *known { // this server lags
			s.Current, err = r.kind.Get(client.Consistent(ctx), c, key)
		}
		if IsCode(err, api.CodeNotFound) {
			err = errRemoved
		}
		if err != nil {
			r.remote.Report(ctx, &resp.Diagnostics, nil, summary, err)
			return
		}
	}
	if !r.secrets(ctx, s, &resp.Diagnostics) {
		return
	}
	got, err := r.put(ctx, c, from, want, known)
	if err != nil {
		r.remote.Report(ctx, &resp.Diagnostics, r.kind.Schema, summary, err)
		return
	}
	r.save(ctx, c, m, want, got, saved[M]{state: &resp.State, identity: resp.Identity, private: resp.Private, diags: &resp.Diagnostics})
	r.track(ctx, &req.State, m, got, resp.Private, &resp.Diagnostics)
	r.wait(ctx, c, m, got, false, &resp.State, resp.Private, &resp.Diagnostics)
}

var errRemoved = api.Errorf(api.CodeConflict, "it was removed since Terraform last read it. Apply again: Terraform will see that, and create it anew")

// doneAnyway looks at the object after a write was refused because of another write. If the
// object is as wanted that is a success: an earlier try has changed it and its answer was lost,
// or somebody has made the same change.
func (r *Resource[M, O, P]) doneAnyway(ctx context.Context, c *client.Client, want *O, known uint64) (*O, error) {
	got, err := r.readNewer(ctx, c, want, known)
	if IsCode(err, api.CodeNotFound) {
		return nil, errRemoved
	}
	if err == nil {
		err = r.respell(ctx, c, want, got)
	}
	if err != nil {
		return nil, err
	}
	if r.kind.Same(got, want) {
		return r.putSecrets(ctx, c, want, got)
	}
	return nil, r.errChanged(got)
}

// readNewer reads an object that the leader says is no longer at revision old, where 0 means
// absent. The server that answers may learn of the newer revision a moment later, so readNewer
// repeats.
func (r *Resource[M, O, P]) readNewer(ctx context.Context, c *client.Client, o *O, old uint64) (*O, error) {
	for n := 1; ; n++ {
		got, err := r.kind.Get(ctx, c, r.kind.KeyOf(o))
		behind := err == nil && r.kind.Revision(got) == old || old == 0 && IsCode(err, api.CodeNotFound)
		if !behind || n == maxBehind {
			return got, err
		}
		select {
		case <-time.After(behindPause):
		case <-ctx.Done():
			return got, err
		}
	}
}

const (
	maxBehind   = 200
	behindPause = 25 * time.Millisecond
)

// putSecrets puts an object again that looks as wanted, since its secrets can't be compared. That
// changes nothing if they are the same.
func (r *Resource[M, O, P]) putSecrets(ctx context.Context, c *client.Client, want, got *O) (*O, error) {
	if r.kind.Secrets == nil {
		return got, nil
	}
	at := r.kind.Revision(got)
	out, err := r.kind.Put(ctx, c, want, &at)
	if IsCode(err, api.CodeStaleRevision) {
		return nil, r.errChanged(got)
	}
	return out, err
}

// errChanged is the error of a write to an object that somebody else has changed.
func (r *Resource[M, O, P]) errChanged(got *O) error {
	return api.Errorf(api.CodeConflict, "somebody else has changed %s since Terraform last read it: it is at revision %d by now, and nothing was written. "+
		"Plan again, without -refresh=false: that reads first, and shows what would be undone", r.name(got), r.kind.Revision(got))
}

// Delete removes the object. One that is gone already is removed.
func (r *Resource[M, O, P]) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	ctx, ch := r.begin(ctx, req.State.Raw, req.State.Get, timeouts.Value.Delete, false, &resp.Diagnostics)
	if ch == nil {
		return
	}
	defer ch.end()
	c, o := ch.client, ch.object
	if r.nothingToUndo(ctx, o, req.Private, &resp.Diagnostics) {
		return
	}
	if P(&ch.model).Options().Now {
		ctx = client.Now(ctx)
	}
	err := r.remove(ctx, c, o, revision(ctx, req.Private, &resp.Diagnostics))
	if IsCode(err, api.CodeStaleRevision) || IsCode(err, api.CodeConflict) {
		got, problem := r.kind.Get(ctx, c, r.kind.KeyOf(o))
		switch {
		case IsCode(problem, api.CodeNotFound):
			return
		case problem != nil: // err says more
		case r.isAnother(ctx, got, req.Private, &resp.Diagnostics):
			return // the resource's own object is gone
		case IsCode(err, api.CodeStaleRevision):
			err = r.errChanged(got)
		}
	}
	if !IsCode(err, api.CodeNotFound) {
		r.remote.Report(ctx, &resp.Diagnostics, nil, "Cannot delete "+r.name(o), err)
	}
}

// isAnother reports whether an object is not the one in the state, but has its name.
func (r *Resource[M, O, P]) isAnother(ctx context.Context, got *O, p Private, diags *diag.Diagnostics) bool {
	created, problems := p.GetKey(ctx, createdKey)
	diags.Append(problems...)
	return len(created) > 0 && string(created) != r.created(got)
}

// created returns when an object was created, as the private state has it.
func (r *Resource[M, O, P]) created(o *O) string {
	if r.kind.Created == nil {
		return "null"
	}
	return strconv.Quote(r.kind.Created(o).UTC().Format(time.RFC3339Nano))
}

// remove deletes an object. If the object is in use it offers it to a resource that has got its
// name. A server that does not know the object may be cut off, so remove tries again until the
// leader does not know it either.
func (r *Resource[M, O, P]) remove(ctx context.Context, c *client.Client, o *O, known *uint64) error {
	if r.kind.InUse != nil {
		switch err := r.kind.InUse(ctx, c, o); {
		case IsCode(err, api.CodeConflict):
			return r.offer(ctx, o, known, err)
		case err != nil:
			return err
		}
	}
	for {
		err := r.kind.Delete(ctx, c, o, known)
		if !IsCode(err, api.CodeNotFound) {
			return err
		}
		if _, err = r.kind.Get(client.Consistent(ctx), c, r.kind.KeyOf(o)); err != nil {
			return err
		}
	}
}

// saved is where save writes an object.
type saved[M any] struct {
	state    *tfsdk.State
	identity *tfsdk.ResourceIdentity // nil if it has been written
	private  Private
	diags    *diag.Diagnostics
	before   *M // the model in the state; nil if the state is to be replaced
}

// save writes an object to the state, and keeps the spelling of was.
func (r *Resource[M, O, P]) save(ctx context.Context, c *client.Client, m *M, was, got *O, to saved[M]) {
	if err := r.respell(ctx, c, was, got); err != nil {
		to.diags.AddWarning("Cannot compare "+r.name(got), err.Error())
	}
	revision := strconv.FormatUint(r.kind.Revision(got), 10)
	to.diags.Append(P(m).Flatten(ctx, got)...)
	if to.before == nil || !reflect.DeepEqual(to.before, m) {
		to.diags.Append(to.state.Set(ctx, m)...)
	}
	if to.before == nil {
		r.noteWrite(ctx, was, to.private, to.diags)
	}
	to.diags.Append(to.private.SetKey(ctx, revisionKey, []byte(revision))...)
	to.diags.Append(to.private.SetKey(ctx, createdKey, []byte(r.created(got)))...)
	r.identify(ctx, to.identity, got, to.diags)
}

func (r *Resource[M, O, P]) identify(ctx context.Context, identity *tfsdk.ResourceIdentity, o *O, diags *diag.Diagnostics) {
	if identity == nil {
		return
	}
	for i, part := range r.kind.KeyOf(o) {
		diags.Append(identity.SetAttribute(ctx, path.Root(r.kind.Identity[i].Name), part)...)
	}
}

func (r *Resource[M, O, P]) respell(ctx context.Context, c *client.Client, as, o *O) error {
	if r.kind.Respell == nil {
		return nil
	}
	return r.kind.Respell(ctx, c, as, o)
}

// wait waits for what wait_for names. A cancelled apply does not taint the object.
func (r *Resource[M, O, P]) wait(ctx context.Context, c *client.Client, m *M, o *O, created bool, state *tfsdk.State, private Private, diags *diag.Diagnostics) {
	waitFor := P(m).Options().WaitFor
	if r.kind.Wait == nil || waitFor == WaitNone || diags.HasError() {
		return
	}
	written := r.kind.Revision(o)
	err := r.kind.Wait(ctx, c, o, waitFor)
	if err == nil && created && waitFor == WaitHealthy && r.kind.Trial != nil {
		err = r.kind.Trial(ctx, c, o)
	}
	if now := r.kind.Revision(o); err != nil && now != written { // the cluster has undone the write
		diags.Append(private.SetKey(ctx, revisionKey, strconv.AppendUint(nil, now, 10))...)
	}
	r.track(ctx, nil, m, o, private, diags)
	diags.Append(P(m).Flatten(ctx, o)...) // Wait may have updated o
	diags.Append(state.Set(ctx, m)...)
	r.noteWait(ctx, err != nil, private, diags)
	switch {
	case err == nil:
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		diags.AddWarning("Cancelled while waiting for "+r.name(o), "It is written. The next apply goes on waiting, should it not be "+waitFor+" by then.")
	default:
		r.remote.Report(ctx, diags, nil, fmt.Sprintf("%s is not %s", capital(r.name(o)), waitFor), err)
		if created {
			diags.AddWarning(capital(r.name(o))+" is created, and tainted",
				"The next apply destroys it and creates it anew, unless terraform untaint keeps it.")
		}
	}
}

// track calls Kind.Track. Prior is the state before an update, else nil.
func (r *Resource[M, O, P]) track(ctx context.Context, prior *tfsdk.State, m *M, o *O, private Private, diags *diag.Diagnostics) {
	if r.kind.Track == nil {
		return
	}
	var before *M
	if prior != nil {
		before = new(M)
		diags.Append(r.kind.get(ctx, prior.Raw, before, prior.Get)...)
	}
	diags.Append(r.kind.Track(ctx, r.remote.Client(diags), before, m, o, private)...)
}

func (r *Resource[M, O, P]) secrets(ctx context.Context, s Secrets[O], diags *diag.Diagnostics) bool {
	if r.kind.Secrets != nil {
		diags.Append(r.kind.Secrets(ctx, s)...)
	}
	return !diags.HasError()
}

func (r *Resource[M, O, P]) expand(ctx context.Context, m *M, diags *diag.Diagnostics) *O {
	o, d := P(m).Expand(ctx)
	diags.Append(d...)
	if diags.HasError() {
		return nil
	}
	return o
}

// name names an object in messages: "instance web:blue".
func (r *Resource[M, O, P]) name(o *O) string {
	return r.kind.Title + " " + strings.Join(r.kind.KeyOf(o), ":")
}

// timeout is one of the methods of [timeouts.Value].
type timeout func(t timeouts.Value, ctx context.Context, otherwise time.Duration) (time.Duration, diag.Diagnostics)

// bounded returns ctx with the time-out of the configuration.
func bounded(ctx context.Context, t timeouts.Value, of timeout, otherwise time.Duration, diags *diag.Diagnostics) (context.Context, context.CancelFunc) {
	d, problems := of(t, ctx, otherwise)
	diags.Append(problems...)
	return context.WithTimeout(ctx, d)
}

// revision returns the revision that the state knows, nil if it knows none.
func revision(ctx context.Context, p Private, diags *diag.Diagnostics) *uint64 {
	text, problems := p.GetKey(ctx, revisionKey)
	diags.Append(problems...)
	if n, err := strconv.ParseUint(string(text), 10, 64); err == nil && n > 0 {
		return &n
	}
	return nil
}

// IsCode reports whether an error is one of the API's with a code.
func IsCode(err error, code api.Code) bool { return err != nil && api.CodeOf(err) == code }

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
