package client

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// Services lists every service, by name.
func (c *Client) Services(ctx context.Context) ([]*api.Service, error) {
	return list[api.Service](ctx, c, read("/api/services"))
}

// RollingServices lists the services that have a [api.Rollout], by name. Older servers refuse it.
func (c *Client) RollingServices(ctx context.Context) ([]*api.Service, error) {
	return list[api.Service](ctx, c, read("/api/services", "rolling", "true"))
}

// Service returns one service.
func (c *Client) Service(ctx context.Context, name string) (*api.Service, error) {
	return get[api.Service](ctx, c, "/api/services/"+url.PathEscape(name))
}

// PutService creates or replaces a service and returns it as stored. With ifMatch it
// fails with CodeStaleRevision unless that is the current revision.
func (c *Client) PutService(ctx context.Context, s *api.Service, ifMatch *uint64) (*api.Service, error) {
	body := *s
	body.Rollout = nil // what was read can be put, to an older server as well
	return put[api.Service](ctx, c, "/api/services/"+url.PathEscape(s.Name), &body, ifMatch)
}

// WaitRollout waits for the rollout that a service has now, and returns its [Outcome.Err]. It knows
// nothing of one that has ended already: [Client.FollowRollout] does.
func (c *Client) WaitRollout(ctx context.Context, name string, say func(*api.Rollout)) error {
	s, err := c.Service(ctx, name)
	if err != nil {
		return err
	}
	o, err := c.FollowRollout(ctx, s, say)
	if err != nil {
		return err
	}
	return o.Err()
}

// DeleteService removes a service and its instances.
func (c *Client) DeleteService(ctx context.Context, name string, ifMatch *uint64) error {
	return c.remove(ctx, "/api/services/"+url.PathEscape(name), nil, ifMatch)
}

// InstanceQuery selects instances. Zero fields don't restrict.
type InstanceQuery struct {
	Service string
	Node    string // id or name
	Live    bool   // only those that have, or are about to have, a process
}

func (q InstanceQuery) request() request {
	return read("/api/instances", "service", q.Service, "node", q.Node, "live", ifTrue(q.Live))
}

// Instances lists instances, by name.
func (c *Client) Instances(ctx context.Context, q InstanceQuery) ([]*api.Instance, error) {
	return list[api.Instance](ctx, c, q.request())
}

// Instance returns one instance.
func (c *Client) Instance(ctx context.Context, ref api.Ref) (*api.Instance, error) {
	return get[api.Instance](ctx, c, instancePath(ref, ""))
}

// PutInstance creates or replaces what users write of an instance: Desired and Weight.
func (c *Client) PutInstance(ctx context.Context, i *api.Instance, ifMatch *uint64) (*api.Instance, error) {
	return put[api.Instance](ctx, c, instancePath(i.Ref(), ""), i, ifMatch)
}

// Spawn creates an instance, or starts one that exists, and returns once it accepts
// connections.
func (c *Client) Spawn(ctx context.Context, ref api.Ref) (*api.Instance, error) {
	body := api.SpawnRequest{Process: ref.Service, ID: ref.ID}
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: "/api/instances/spawn", body: body, again: true, slow: true})
}

// SpawnFresh creates an instance that starts without the data of an earlier one of its name. It
// returns once the instance accepts connections.
func (c *Client) SpawnFresh(ctx context.Context, ref api.Ref) (*api.Instance, error) {
	body := api.SpawnRequest{Process: ref.Service, ID: ref.ID, Fresh: true}
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: "/api/instances/spawn", body: body, slow: true})
}

// Stop puts an instance to sleep and takes it out of weighted traffic; with hold it stays
// down until somebody starts it. It returns once the program has ended or had its time.
func (c *Client) Stop(ctx context.Context, ref api.Ref, hold bool) (*api.Instance, error) {
	r := request{method: http.MethodDelete, path: instancePath(ref, ""), query: queryOf("hold", ifTrue(hold)), again: true, slow: true}
	return call[api.Instance](ctx, c, r)
}

// Purge removes an instance. If a stored route leads to it, it serves until none does, for
// [api.RetiredFor] at most; see [Now].
func (c *Client) Purge(ctx context.Context, ref api.Ref) error {
	return c.DeleteInstance(ctx, ref, nil)
}

// PurgeData removes an instance at once, with its data and snapshots on every node, for good. It
// also removes the data of an instance that is gone.
func (c *Client) PurgeData(ctx context.Context, ref api.Ref) error {
	r := request{method: http.MethodDelete, path: instancePath(ref, ""), query: queryOf("purge", "true", "data", "true"), slow: true}
	_, err := c.do(ctx, r, nil)
	return err
}

// DeleteInstance is Purge; with ifMatch it fails with CodeStaleRevision unless that is
// the current revision.
func (c *Client) DeleteInstance(ctx context.Context, ref api.Ref, ifMatch *uint64) error {
	return c.end(ctx, instancePath(ref, ""), queryOf("purge", "true"), ifMatch)
}

type now struct{}

// Now returns a context under which a deleted instance or fleet ends at once, even if a stored
// route still leads to it.
func Now(ctx context.Context) context.Context { return context.WithValue(ctx, now{}, true) }

// end removes an instance or a fleet.
func (c *Client) end(ctx context.Context, path string, query url.Values, ifMatch *uint64) error {
	if ctx.Value(now{}) == nil {
		return c.remove(ctx, path, query, ifMatch)
	}
	atOnce := url.Values{"now": {"true"}}
	maps.Copy(atOnce, query)
	err := c.remove(ctx, path, atOnce, ifMatch)
	if e, ok := errors.AsType[*api.Error](err); ok && len(e.Fields) == 1 && e.Fields[0].Field == "now" {
		return c.remove(ctx, path, query, ifMatch) // an older server knows no other way
	}
	return err
}

// Restart stops and starts an instance and returns once it accepts connections.
func (c *Client) Restart(ctx context.Context, ref api.Ref) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: instancePath(ref, "/restart"), slow: true})
}

// SetWeight sets an instance's share of weighted traffic.
func (c *Client) SetWeight(ctx context.Context, ref api.Ref, weight int) (*api.Instance, error) {
	r := request{method: http.MethodPut, path: instancePath(ref, "/weight"), body: api.WeightRequest{Weight: &weight}, again: true}
	return call[api.Instance](ctx, c, r)
}

// InstanceHealth returns the health of an instance.
func (c *Client) InstanceHealth(ctx context.Context, ref api.Ref) (*api.Health, error) {
	return get[api.Health](ctx, c, instancePath(ref, "/health"))
}

// Storage returns what an instance keeps on disk.
func (c *Client) Storage(ctx context.Context, ref api.Ref) (*api.Storage, error) {
	return get[api.Storage](ctx, c, instancePath(ref, "/storage"))
}

// Deploy runs an instance and returns once it is healthy and has its weight.
func (c *Client) Deploy(ctx context.Context, d api.DeployRequest) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: "/api/deploy", body: d, again: true, slow: true})
}

// Route moves the weighted traffic of a service from one instance to another.
func (c *Client) Route(ctx context.Context, r api.RouteRequest) (*api.RouteResult, error) {
	return call[api.RouteResult](ctx, c, request{method: http.MethodPost, path: "/api/route", body: r, again: true})
}

// Tokens lists the tokens, without their hashes.
func (c *Client) Tokens(ctx context.Context) ([]*api.Token, error) {
	return list[api.Token](ctx, c, read("/api/tokens"))
}

// CreateToken makes a token. No other answer has its secret.
func (c *Client) CreateToken(ctx context.Context, t api.TokenRequest) (*api.CreatedToken, error) {
	return call[api.CreatedToken](ctx, c, request{method: http.MethodPost, path: "/api/tokens", body: t})
}

// PutToken changes a token, or makes one of a secret that the server does not learn. It may be
// repeated. With ifMatch it fails with CodeStaleRevision unless that is the current revision.
func (c *Client) PutToken(ctx context.Context, id string, t api.TokenPut, ifMatch *uint64) (*api.Token, error) {
	return put[api.Token](ctx, c, "/api/tokens/"+url.PathEscape(id), t, ifMatch)
}

// DeleteToken revokes a token.
func (c *Client) DeleteToken(ctx context.Context, id string) error {
	return c.remove(ctx, "/api/tokens/"+url.PathEscape(id), nil, nil)
}

// Node describes the node that answers.
func (c *Client) Node(ctx context.Context) (*api.Node, error) {
	return get[api.Node](ctx, c, "/api/node")
}

// Telemetry returns the node's figures.
func (c *Client) Telemetry(ctx context.Context) (*api.Telemetry, error) {
	return get[api.Telemetry](ctx, c, "/api/telemetry")
}

// ServerHealth asks the server whether it serves.
func (c *Client) ServerHealth(ctx context.Context) (*api.ServerHealth, error) {
	return get[api.ServerHealth](ctx, c, "/health")
}

// Upgrade makes the serving ten hand over to a new process and returns once that serves.
func (c *Client) Upgrade(ctx context.Context, u api.UpgradeRequest) (*api.UpgradeResult, error) {
	return call[api.UpgradeResult](ctx, c, request{method: http.MethodPost, path: "/api/upgrade", body: u, slow: true})
}

// read is a request for what is at a path, with a query of pairs as [queryOf] takes them.
func read(path string, pairs ...string) request {
	return request{method: http.MethodGet, path: path, query: queryOf(pairs...), again: true}
}

// queryOf makes a query of names and their values. A name without a value is left out.
func queryOf(pairs ...string) url.Values {
	v := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			v.Set(pair[0], pair[1])
		}
	}
	return v
}

func ifTrue(is bool) string {
	if is {
		return "true"
	}
	return ""
}

func get[T any](ctx context.Context, c *Client, path string) (*T, error) {
	return call[T](ctx, c, read(path))
}

func call[T any](ctx context.Context, c *Client, r request) (*T, error) {
	out := new(T)
	if _, err := c.do(ctx, r, out); err != nil {
		return nil, err
	}
	return out, nil
}

// put creates or replaces what is at a path. Without ifMatch it may be done again.
func put[T any](ctx context.Context, c *Client, path string, body any, ifMatch *uint64) (*T, error) {
	return call[T](ctx, c, request{method: http.MethodPut, path: path, body: body, ifMatch: ifMatch, again: ifMatch == nil})
}

func list[T any](ctx context.Context, c *Client, r request) ([]*T, error) {
	var out []*T
	if _, err := c.do(ctx, r, &out); err != nil {
		return nil, err
	}
	return out, nil
}

func (c *Client) remove(ctx context.Context, path string, query url.Values, ifMatch *uint64) error {
	r := request{method: http.MethodDelete, path: path, query: query, ifMatch: ifMatch, again: ifMatch == nil}
	_, err := c.do(ctx, r, nil)
	return err
}

func instancePath(ref api.Ref, rest string) string {
	return "/api/instances/" + url.PathEscape(ref.String()) + rest
}
