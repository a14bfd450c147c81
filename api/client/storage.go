package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
)

// Storages lists what every instance keeps on disk, by name.
func (c *Client) Storages(ctx context.Context) ([]*api.Storage, error) {
	return list[api.Storage](ctx, c, request{method: http.MethodGet, path: "/api/storage", again: true, slow: true})
}

// Leftovers lists what is on the nodes' disks and belongs to no instance.
func (c *Client) Leftovers(ctx context.Context) ([]*api.Leftover, error) {
	return list[api.Leftover](ctx, c, request{method: http.MethodGet, path: "/api/storage/leftovers", again: true, slow: true})
}

// RemoveLeftovers removes those on the list that still are leftovers, and returns them.
func (c *Client) RemoveLeftovers(ctx context.Context, l api.StorageGC) ([]*api.Leftover, error) {
	return list[api.Leftover](ctx, c, request{method: http.MethodPost, path: "/api/storage/gc", body: l, slow: true})
}

// AdoptData gives an instance a leftover of its name as its data, and returns once it has them. Its
// former data become a leftover.
func (c *Client) AdoptData(ctx context.Context, ref api.Ref, from api.DataAdoption) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: instancePath(ref, "/adopt"), body: from, slow: true})
}

// DataSnapshots lists the snapshots of an instance's data, oldest first.
func (c *Client) DataSnapshots(ctx context.Context, ref api.Ref) ([]*api.DataSnapshot, error) {
	return list[api.DataSnapshot](ctx, c, read(snapshotPath(ref, "")))
}

// CreateDataSnapshot copies an instance's data. The instance is stopped meanwhile. Without a name
// the snapshot is named after the time.
func (c *Client) CreateDataSnapshot(ctx context.Context, ref api.Ref, name string) (*api.DataSnapshot, error) {
	r := request{method: http.MethodPost, path: snapshotPath(ref, ""), body: api.DataSnapshotRequest{Name: name}, slow: true}
	return call[api.DataSnapshot](ctx, c, r)
}

// RestoreDataSnapshot replaces an instance's data by a snapshot.
func (c *Client) RestoreDataSnapshot(ctx context.Context, ref api.Ref, name string) error {
	r := request{method: http.MethodPost, path: snapshotPath(ref, name) + "/restore", slow: true}
	_, err := c.do(ctx, r, nil)
	return err
}

// DeleteDataSnapshot removes a snapshot.
func (c *Client) DeleteDataSnapshot(ctx context.Context, ref api.Ref, name string) error {
	return c.remove(ctx, snapshotPath(ref, name), nil, nil)
}

func snapshotPath(ref api.Ref, name string) string {
	path := instancePath(ref, "/snapshots")
	if name != "" {
		path += "/" + url.PathEscape(name)
	}
	return path
}
