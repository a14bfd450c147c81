package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// ImageRegistries is how the servers reach the registries of images. No result holds a password.
type ImageRegistries interface {
	ImageRegistries() ([]*api.ImageRegistry, error)
	ImageRegistry(host string) (*api.ImageRegistry, error)
	PutImageRegistry(ctx context.Context, r api.ImageRegistry, ifMatch *uint64) (*api.ImageRegistry, error)
	DeleteImageRegistry(ctx context.Context, host string, ifMatch *uint64) error
}

func imageRegistryTable() []endpoint {
	fresh := []param{{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"}}
	rows := []endpoint{
		{"GET", "/api/image-registries", admin, "listImageRegistries", "The registries of images that have a login or settings", fresh, read((*Server).listImageRegistries)},
		{"GET", "/api/image-registries/{host}", admin, "getImageRegistry", "One registry, without its password", fresh, read((*Server).getImageRegistry)},
		{"PUT", "/api/image-registries/{host}", admin, "putImageRegistry", "Create or replace the login and settings of a registry", createParams(), write((*Server).putImageRegistry)},
		{"DELETE", "/api/image-registries/{host}", admin, "deleteImageRegistry", "Remove the login and settings of a registry", matchParam(), act((*Server).deleteImageRegistry)},
	}
	return withPart(rows, func(c *Config) bool { return c.ImageRegistries != nil }, "this server pulls no images")
}

func (s *Server) listImageRegistries(*call) ([]*api.ImageRegistry, error) {
	return s.cfg.ImageRegistries.ImageRegistries()
}

func (s *Server) getImageRegistry(c *call) (*api.ImageRegistry, error) {
	return s.cfg.ImageRegistries.ImageRegistry(api.ImageHost(c.name))
}

func (s *Server) imageRegistryMatch(c *call) (*uint64, error) {
	var revision uint64
	if r, err := s.getImageRegistry(c); err == nil {
		revision = r.Revision
	}
	return sealedMatch(c, revision)
}

func (s *Server) putImageRegistry(c *call, r *api.ImageRegistry) (*api.ImageRegistry, error) {
	r.Host = api.ImageHost(r.Host)
	if err := fillFromPath("host", &r.Host, api.ImageHost(c.name)); err != nil {
		return nil, err
	}
	match, err := s.imageRegistryMatch(c)
	if err != nil {
		return nil, err
	}
	return s.cfg.ImageRegistries.PutImageRegistry(c.ctx, *r, match)
}

func (s *Server) deleteImageRegistry(c *call) error {
	match, err := s.imageRegistryMatch(c)
	if err != nil {
		return err
	}
	return s.cfg.ImageRegistries.DeleteImageRegistry(c.ctx, api.ImageHost(c.name), match)
}
