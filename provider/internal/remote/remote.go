// Package remote connects the provider to a cluster. Configure hands a [Remote] to every resource
// and data source. The package also asks the server for dry runs, and turns errors of the API
// into diagnostics.
package remote

import (
	"fmt"
	"sync"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// Remote is the cluster of a configured provider.
type Remote struct {
	client   *client.Client
	plans    planned
	work     work
	exchange exchange
	offers   sync.Map // of chan Offer, by object
	advised  sync.Map // advice that was given
}

// New returns a Remote. The client is nil while the provider's configuration is not known yet, as
// happens in a plan.
func New(c *client.Client) *Remote {
	return &Remote{client: c, plans: planned{
		services: map[string]*api.Service{}, queues: map[string]*queue{}, routes: map[string]*api.Route{},
	}}
}

// Known reports whether the cluster is known. Without it resources plan by themselves and keep the
// state as it is.
func (r *Remote) Known() bool { return r != nil && r.client != nil }

// Client returns the client. If there is none it adds an error that says why, and returns nil.
func (r *Remote) Client(diags *diag.Diagnostics) *client.Client {
	if r.Known() {
		return r.client
	}
	diags.AddError("The cluster is not known yet",
		"The provider's configuration (endpoints, token or ca) depends on something that is known only after an apply. "+
			"Apply that first, with terraform apply -target=ADDRESS, or configure the provider with values that are known while planning.")
	return nil
}

// From returns the Remote that the provider's Configure handed out. It returns nil before that:
// Terraform validates without a configured provider.
func From(data any, diags *diag.Diagnostics) *Remote {
	if data == nil {
		return nil
	}
	r, ok := data.(*Remote)
	if !ok {
		diags.AddError("Provider misconfigured", fmt.Sprintf("This is a bug of the provider: it was handed a %T.", data))
	}
	return r
}
