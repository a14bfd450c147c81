package peering

import (
	"context"
	"io"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// The first release exported these functions. New code uses the rows of table.go.

// JoinVia sends [Join].
func JoinVia(ctx context.Context, h *http.Client, req JoinRequest) (JoinAnswer, error) {
	return Join.Send(ctx, h, req)
}

// PromiseVia sends [Promise].
func PromiseVia(ctx context.Context, h *http.Client, req PromiseRequest) (Status, error) {
	return Promise.Send(ctx, h, req)
}

// StatusVia sends [GetStatus].
func StatusVia(ctx context.Context, h *http.Client) (Status, error) {
	return GetStatus.Send(ctx, h, "")
}

// Join sends [Join].
func (c *Client) Join(ctx context.Context, node string, req JoinRequest) (JoinAnswer, error) {
	return Join.Send(ctx, c.To(node), req)
}

// Leave sends [Leave].
func (c *Client) Leave(ctx context.Context, node string) error {
	return Err(Leave.Send(ctx, c.To(node), Empty{}))
}

// Lease sends [GrantLease].
func (c *Client) Lease(ctx context.Context, node string) error {
	return Err(GrantLease.Send(ctx, c.To(node), Empty{}))
}

// LeaseEnded sends [LeaseEnded].
func (c *Client) LeaseEnded(ctx context.Context, node, id string) (bool, error) {
	return LeaseEnded.Send(ctx, c.To(node), id)
}

// Promote sends [Promote].
func (c *Client) Promote(ctx context.Context, node, id string) error {
	return Err(Promote.Send(ctx, c.To(node), id))
}

// RemoveMember sends [RemoveMember].
func (c *Client) RemoveMember(ctx context.Context, node, id string, force bool) error {
	return Err(RemoveMember.Send(ctx, c.To(node), Removal{id, force}))
}

// Removed sends [TellRemoved].
func (c *Client) Removed(ctx context.Context, node string) error {
	return Err(TellRemoved.Send(ctx, c.To(node), Empty{}))
}

// RestoreSnapshot sends [RestoreState].
func (c *Client) RestoreSnapshot(ctx context.Context, node string, r io.Reader, force bool) error {
	return Err(RestoreState.Send(ctx, c.To(node), Upload{r, force}))
}

// Wake sends [Wake].
func (c *Client) Wake(ctx context.Context, node string, ref api.Ref) error {
	return Err(Wake.Send(ctx, c.To(node), ref))
}

// Sleep sends [Sleep].
func (c *Client) Sleep(ctx context.Context, node string, ref api.Ref) error {
	return Err(Sleep.Send(ctx, c.To(node), ref))
}

// Restart sends [Restart].
func (c *Client) Restart(ctx context.Context, node string, ref api.Ref) error {
	return Err(Restart.Send(ctx, c.To(node), ref))
}

// Query sends [QueryLogs].
func (c *Client) Query(ctx context.Context, node string, q api.LogQuery) ([]api.LogEntry, error) {
	return QueryLogs.Send(ctx, c.To(node), q)
}

// StorageUsage sends [StorageUsage].
func (c *Client) StorageUsage(ctx context.Context, node string, ref api.Ref) (api.Storage, error) {
	return StorageUsage.Send(ctx, c.To(node), ref)
}

// Usages sends [Usages].
func (c *Client) Usages(ctx context.Context, node string) ([]api.Storage, error) {
	return Usages.Send(ctx, c.To(node), Empty{})
}

// Leftovers sends [Leftovers].
func (c *Client) Leftovers(ctx context.Context, node string) ([]api.Leftover, error) {
	return Leftovers.Send(ctx, c.To(node), Empty{})
}

// RemoveLeftovers sends [RemoveLeftovers].
func (c *Client) RemoveLeftovers(ctx context.Context, node string, l []api.Leftover) ([]api.Leftover, error) {
	return RemoveLeftovers.Send(ctx, c.To(node), l)
}

// Snapshots sends [Snapshots].
func (c *Client) Snapshots(ctx context.Context, node string, ref api.Ref) ([]api.DataSnapshot, error) {
	return Snapshots.Send(ctx, c.To(node), ref)
}

// CreateSnapshot sends [CreateSnapshot].
func (c *Client) CreateSnapshot(ctx context.Context, node string, ref api.Ref, name string) (api.DataSnapshot, error) {
	return CreateSnapshot.Send(ctx, c.To(node), Named{ref, name})
}

// RestoreData sends [RestoreData].
func (c *Client) RestoreData(ctx context.Context, node string, ref api.Ref, name string) error {
	return Err(RestoreData.Send(ctx, c.To(node), Named{ref, name}))
}

// RemoveSnapshot sends [RemoveSnapshot].
func (c *Client) RemoveSnapshot(ctx context.Context, node string, ref api.Ref, name string) error {
	return Err(RemoveSnapshot.Send(ctx, c.To(node), Named{ref, name}))
}
