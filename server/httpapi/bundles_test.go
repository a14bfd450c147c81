package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// fakeBundles accepts everything. Package servertest tests the real store.
type fakeBundles struct{}

func (fakeBundles) MissingChunks(context.Context, api.ChunkQuery) (*api.MissingChunks, error) {
	return &api.MissingChunks{Missing: []int{}}, nil
}
func (fakeBundles) PutChunks(context.Context, []byte) error                         { return nil }
func (fakeBundles) PutBundle(_ context.Context, b *api.Bundle) (*api.Bundle, error) { return b, nil }

func (fakeBundles) Bundles(context.Context) []*api.Bundle { return []*api.Bundle{} }

func (fakeBundles) Clean(context.Context) ([]api.StoreUsage, error) { return []api.StoreUsage{}, nil }

func (fakeBundles) Bundle(_ context.Context, digest string) (*api.Bundle, error) {
	return &api.Bundle{Digest: digest}, nil
}

func TestUploadsAreChecked(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		method, path, media, body string
		want                      int
	}{
		{"POST", "/api/chunks", mediaBinary, strings.Repeat("x", api.MaxChunkUpload), 204},
		{"POST", "/api/chunks", mediaBinary, strings.Repeat("x", api.MaxChunkUpload+1), 413},
		{"POST", "/api/chunks", "text/plain", "x", 400},
		{"PUT", "/api/bundles/sha256:0", mediaJSON, `{"digest":"sha256:1"}`, 400},
	} {
		r := request("admin", c.method, c.path, c.body)
		r.Header.Set("Content-Type", c.media)
		if w := f.do(r); w.Code != c.want {
			t.Errorf("%s %s with %d bytes of %s: got %d %s, want %d", c.method, c.path, len(c.body), c.media, w.Code, w.Body, c.want)
		}
	}
}
