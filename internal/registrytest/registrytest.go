// Package registrytest makes small container images, and serves them on loopback.
package registrytest

import (
	"archive/tar"
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Entry is an entry of a layer.
type Entry struct {
	tar.Header
	Content string
}

// Modified is the time of the entries that [File] makes.
const Modified = 1_600_000_000

// File returns a regular file.
func File(path string, mode int64, content string) Entry {
	return Entry{tar.Header{Name: path, Typeflag: tar.TypeReg, Mode: mode, Size: int64(len(content)), ModTime: time.Unix(Modified, 0)}, content}
}

// Tar returns the bytes of a layer. An entry with less content than its size ends it.
func Tar(t testing.TB, entries ...Entry) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		check(t, w.WriteHeader(&e.Header))
		_, err := io.WriteString(w, e.Content)
		check(t, err)
	}
	_ = w.Close() // it fails for a layer that is meant to be cut off
	return b.Bytes()
}

// Layer compresses a tar; with gzip, unless an option says otherwise.
func Layer(t testing.TB, content []byte, options ...tarball.LayerOption) v1.Layer {
	l, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }, options...)
	check(t, err)
	return l
}

// Image returns an image for a platform such as "linux/amd64".
func Image(t testing.TB, platform string, config v1.Config, layers ...v1.Layer) v1.Image {
	p, err := v1.ParsePlatform(platform)
	check(t, err)
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: p.OS, Architecture: p.Architecture, Config: config, RootFS: v1.RootFS{Type: "layers"}})
	check(t, err)
	img, err = mutate.AppendLayers(img, layers...)
	check(t, err)
	return img
}

// Registry is a registry until the end of its test.
type Registry struct {
	// Host leads to it through the test's filter.
	Host string
	// Handler is the registry without that filter.
	Handler http.Handler
	direct  string
	t       testing.TB
}

// Start runs a registry. Filter, if set, sees each request first, and reports whether it has answered.
func Start(t testing.TB, filter func(http.ResponseWriter, *http.Request) (answered bool)) *Registry {
	r := &Registry{Handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))), t: t}
	direct := httptest.NewServer(r.Handler)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if filter == nil || !filter(w, req) {
			r.Handler.ServeHTTP(w, req)
		}
	}))
	t.Cleanup(direct.Close)
	t.Cleanup(front.Close)
	r.Host, r.direct = front.Listener.Addr().String(), direct.Listener.Addr().String()
	return r
}

// Push stores an image or an index as PATH:TAG, past the filter, and returns its whole name.
func (r *Registry) Push(tagged string, content remote.Taggable) string {
	tag, err := name.NewTag(r.direct + "/" + tagged)
	check(r.t, err)
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	check(r.t, remote.Push(tag, content, remote.WithTransport(transport)))
	return r.Host + "/" + tagged
}

// Refuses answers a request that lacks a login, and reports whether it has done so.
func Refuses(w http.ResponseWriter, r *http.Request, user, password string) bool {
	if u, p, _ := r.BasicAuth(); u == user && p == password {
		return false
	}
	w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
	w.WriteHeader(http.StatusUnauthorized)
	return true
}
