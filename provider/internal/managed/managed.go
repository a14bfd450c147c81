// Package managed is what the provider's resources have in common: it creates, reads, updates and
// deletes an object that has a name, a revision and a PUT. Each resource adds its schema, its model
// and its own functions as a [Kind].
package managed

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/identityschema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
)

// Model is the shape of a resource in Terraform, O that in the API.
type Model[M, O any] interface {
	*M
	// Expand returns the object that the model describes. What is null or unknown gets the
	// API's default.
	Expand(ctx context.Context) (*O, diag.Diagnostics)
	// Flatten makes the model describe the object. It keeps the spelling of values that mean the
	// same, and attributes that the API does not know, such as timeouts.
	Flatten(ctx context.Context, o *O) diag.Diagnostics
	// Options returns the options in the model, which are no part of the object.
	Options() Options
}

// Options are those of a resource's attributes that say how to apply it.
type Options struct {
	// Strict makes a plan show an object that is not ready, even if no apply has waited for it.
	Strict bool

	WaitFor  string // "" if the resource has nothing to wait for
	Now      bool   // a destroy ends its programs at once, even if a route leads to them
	Timeouts timeouts.Value
}

// Key names an object: the values of its identity attributes, in the order of Kind.Identity.
type Key []string

// Ref returns a key of two parts as a reference.
func (k Key) Ref() api.Ref { return api.Ref{Service: k[0], ID: k[1]} }

// ParseRef reads a key of the form service:id.
func ParseRef(id string) (Key, error) {
	ref, err := api.ParseRef(id)
	return Key{ref.Service, ref.ID}, err
}

// ParseFleet reads a key of the form service:name.
func ParseFleet(id string) (Key, error) {
	key, err := ParseRef(id)
	if err != nil {
		err = &api.FieldError{Field: "fleet", Got: id, Want: "service:name, such as web:blue"}
	}
	return key, err
}

// Kind is what is particular to a resource.
type Kind[M, O any, P Model[M, O]] struct {
	Type  string // after the provider's name: "service"
	Title string // in messages: "service"

	Schema schema.Schema
	// Identity lists the attributes, all of them required texts, that name the object.
	Identity []IdentityAttribute
	// ParseKey reads the id given to terraform import.
	ParseKey func(id string) (Key, error)
	KeyOf    func(*O) Key

	Get    func(ctx context.Context, c *client.Client, k Key) (*O, error)
	Put    func(ctx context.Context, c *client.Client, o *O, ifMatch *uint64) (*O, error)
	Delete func(ctx context.Context, c *client.Client, o *O, ifMatch *uint64) error
	// Validate checks an object, its defaults filled in.
	Validate func(*O) error
	// Revision returns the object's revision. Same reports whether two objects are the same,
	// whoever declared them.
	Revision func(*O) uint64
	Same     func(got, want *O) bool

	// What follows may be nil.

	// Created returns when an object was created, which distinguishes it from others that have had
	// its name. Nil for objects that the provider neither creates nor removes.
	Created func(*O) time.Time
	// Wrote is for objects that existed before the resource. It returns a number for what a write
	// sets of the object, 0 for nothing. A delete changes nothing if the object is not as the last
	// write has set it.
	Wrote func(*O) uint64
	// Rename is Put for an object that gets another name. Without it another name means another
	// object; see [NameAttribute].
	Rename func(ctx context.Context, c *client.Client, from Key, o *O, ifMatch *uint64) (*O, error)
	// Claim returns an error if an object can't be managed, because somebody else declares it.
	Claim func(*O) error
	// Respell gives parts of o the spelling that they have in as, if both mean the same.
	Respell func(ctx context.Context, c *client.Client, as, o *O) error
	// Secrets adds the write-only attributes of the configuration to the object. The API never
	// returns them, so Same can't compare them.
	Secrets func(ctx context.Context, s Secrets[O]) diag.Diagnostics
	// Wait returns once the object is as Options.WaitFor wants it, or an error that says why not.
	// Its changes of o become part of the state.
	Wait func(ctx context.Context, c *client.Client, o *O, waitFor string) error
	// Trial follows Wait when a new object has become healthy. Its error says that it did not stay so.
	Trial func(ctx context.Context, c *client.Client, o *O) error
	// Unready says why the object is not as Options.WaitFor wants it, "" if it is. It is for a
	// [Waiter].
	Unready func(ctx context.Context, c *client.Client, o *O, waitFor string) (string, error)
	// Track keeps attributes up to date that only the private state can tell. It is called after the
	// write of an update, with the model before it, and with nil after each wait and read.
	Track func(ctx context.Context, c *client.Client, before, m *M, o *O, private Private) diag.Diagnostics
	// Plan completes a plan, and reports what a dry run says would go wrong.
	Plan func(ctx context.Context, p Planning[M])
	// PlanRemoval is told what a plan removes.
	PlanRemoval func(r *remote.Remote, state *M)
	// Check validates a configuration by rules that the API does not have.
	Check func(ctx context.Context, config *M) diag.Diagnostics
	// LooksAt names the other attributes that the API's rules for one look at.
	LooksAt map[string][]string
	// InUse returns an error if the object must not be deleted.
	InUse func(ctx context.Context, c *client.Client, o *O) error
	// Upgrades convert states of older schema versions.
	Upgrades map[int64]resource.StateUpgrader
	// Moves convert the states of other resources.
	Moves []resource.StateMover
	// List returns the objects that there are, for [NewList]; with OfService those of one service,
	// if that is not "".
	List      func(ctx context.Context, c *client.Client, service string) ([]*O, error)
	OfService bool

	layout layout
}

// IdentityAttribute is one part of a resource's identity.
type IdentityAttribute struct{ Name, About string }

// Secrets is what Kind.Secrets works with.
type Secrets[O any] struct {
	Config tfsdk.Config // only this has write-only values
	Plan   tfsdk.Plan
	State  tfsdk.State // null while it is created
	// Current is the object as the cluster has it, nil while it is created; To is the one
	// that will be put.
	Current, To *O
}

// Planning is what Kind.Plan works with.
type Planning[M any] struct {
	Remote      *remote.Remote
	Plan, State *M     // State is nil for what is to be created
	Wrote       uint64 // what Kind.Wrote returned for the last write
	Request     resource.ModifyPlanRequest
	Response    *resource.ModifyPlanResponse
}

// Private is a resource's private state.
type Private interface {
	GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics)
	SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics
}

// Resource is a resource of some kind.
type Resource[M, O any, P Model[M, O]] struct {
	kind   *Kind[M, O, P]
	remote *remote.Remote
}

// New returns a resource of a kind.
func New[M, O any, P Model[M, O]](k *Kind[M, O, P]) *Resource[M, O, P] {
	return &Resource[M, O, P]{kind: k}
}

// Metadata implements resource.Resource.
func (r *Resource[M, O, P]) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + r.kind.Type
	resp.ResourceBehavior.MutableIdentity = r.kind.Rename != nil
}

// Schema implements resource.Resource.
func (r *Resource[M, O, P]) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = r.kind.Schema
}

// IdentitySchema implements resource.ResourceWithIdentity.
func (r *Resource[M, O, P]) IdentitySchema(_ context.Context, _ resource.IdentitySchemaRequest, resp *resource.IdentitySchemaResponse) {
	resp.IdentitySchema.Attributes = map[string]identityschema.Attribute{}
	for _, a := range r.kind.Identity {
		resp.IdentitySchema.Attributes[a.Name] = identityschema.StringAttribute{RequiredForImport: true, Description: a.About}
	}
}

// Configure implements resource.ResourceWithConfigure.
func (r *Resource[M, O, P]) Configure(_ context.Context, req resource.ConfigureRequest, resp *resource.ConfigureResponse) {
	r.remote = remote.From(req.ProviderData, &resp.Diagnostics)
}

// UpgradeState implements resource.ResourceWithUpgradeState.
func (r *Resource[M, O, P]) UpgradeState(context.Context) map[int64]resource.StateUpgrader {
	return r.kind.Upgrades
}

// MoveState implements resource.ResourceWithMoveState.
func (r *Resource[M, O, P]) MoveState(context.Context) []resource.StateMover { return r.kind.Moves }
