package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// fakeImageRegistries agrees to everything. Package servertest tests the real ones.
type fakeImageRegistries struct{}

func (fakeImageRegistries) ImageRegistries() ([]*api.ImageRegistry, error) {
	return []*api.ImageRegistry{}, nil
}

func (fakeImageRegistries) ImageRegistry(host string) (*api.ImageRegistry, error) {
	return &api.ImageRegistry{Host: host}, nil
}

func (f fakeImageRegistries) PutImageRegistry(_ context.Context, r api.ImageRegistry, _ *uint64) (*api.ImageRegistry, error) {
	return f.ImageRegistry(r.Host)
}

func (fakeImageRegistries) DeleteImageRegistry(context.Context, string, *uint64) error { return nil }
