package httpapi

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Bundles is the cluster's store of directory trees.
type Bundles interface {
	MissingChunks(ctx context.Context, q api.ChunkQuery) (*api.MissingChunks, error)
	PutChunks(ctx context.Context, stream []byte) error
	// PutBundle returns once enough servers have the bundle on disk, and the state has its record.
	PutBundle(ctx context.Context, b *api.Bundle) (*api.Bundle, error)
	Bundles(ctx context.Context) []*api.Bundle
	Bundle(ctx context.Context, digest string) (*api.Bundle, error)
	Clean(ctx context.Context) ([]api.StoreUsage, error)
}

// bundleTable is pushes and their results. Even the question for a chunk needs an admin, because the
// answer confirms a guess at a file's content. The audit log records a push once, at its end.
func bundleTable() []endpoint {
	fresh := []param{{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"}}
	rows := []endpoint{
		{"POST", "/api/chunks/missing", admin, "findMissingChunks", "Which of these chunks does no server have? A push begins here", nil, dry(write((*Server).missingChunks))},
		{"POST", "/api/chunks", admin, "putChunks", "Upload up to 8 MiB of chunks; without a bundle they stay for an hour", nil, dry(taking(mediaBinary, act((*Server).putChunks)))},
		{"PUT", "/api/bundles/{digest}", admin, "putBundle", "End a push; answers once three servers, or all that are up, have the bundle", nil, write((*Server).putBundle)},
		{"GET", "/api/bundles", admin, "listBundles", "All bundles, by digest, and the servers that have them", fresh, read((*Server).listBundles)},
		{"GET", "/api/bundles/{digest}", admin, "getBundle", "One bundle, and the servers that have it", fresh, read((*Server).getBundle)},
		{"POST", "/api/bundles/gc", admin, "cleanBundles", "Remove now what nothing has needed for an hour; answers with each server's usage", nil, read((*Server).cleanBundles)},
	}
	for i, row := range rows {
		rows[i].run = func(s *Server, c *call) (any, error) {
			if s.cfg.Bundles == nil {
				return none{}, api.Errorf(api.CodeConflict, "this server stores no bundles")
			}
			return row.run(s, c)
		}
	}
	return rows
}

func (s *Server) missingChunks(c *call, q *api.ChunkQuery) (*api.MissingChunks, error) {
	return s.cfg.Bundles.MissingChunks(c.ctx, *q)
}

func (s *Server) putChunks(c *call) error {
	if got := c.r.Header.Get("Content-Type"); got != mediaBinary {
		return &api.FieldError{Field: "Content-Type", Got: clip(got), Want: mediaBinary}
	}
	body := &steadyBody{r: c.r.Body, rc: http.NewResponseController(c.w.Writer)}
	stream, err := io.ReadAll(io.LimitReader(body, api.MaxChunkUpload+1))
	if err != nil { // the link has stalled, so the client should try again
		return api.Errorf(api.CodeTimeout, "read chunks: %w", err)
	}
	if len(stream) > api.MaxChunkUpload {
		return api.Errorf(api.CodeTooLarge, "read chunks: one request takes at most %s", api.Size(api.MaxChunkUpload))
	}
	_ = body.rc.SetReadDeadline(time.Time{})
	return s.cfg.Bundles.PutChunks(c.ctx, stream)
}

func (s *Server) putBundle(c *call, b *api.Bundle) (*api.Bundle, error) {
	if b.Digest != "" && b.Digest != c.name {
		return nil, &api.FieldError{Field: "digest", Got: clip(b.Digest), Want: "the digest in the path"}
	}
	return s.cfg.Bundles.PutBundle(c.ctx, &api.Bundle{Digest: c.name, Manifest: b.Manifest, Size: b.Size, Files: b.Files})
}

func (s *Server) listBundles(c *call) ([]*api.Bundle, error) {
	if err := s.chooseView(c); err != nil {
		return nil, err
	}
	return s.cfg.Bundles.Bundles(c.ctx), nil
}

func (s *Server) getBundle(c *call) (*api.Bundle, error) {
	if err := s.chooseView(c); err != nil {
		return nil, err
	}
	return s.cfg.Bundles.Bundle(c.ctx, c.name)
}

func (s *Server) cleanBundles(c *call) ([]api.StoreUsage, error) { return s.cfg.Bundles.Clean(c.ctx) }
