//go:build linux

package images

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// Registry returns a registry that has each of the images, at least one, as NAME:latest.
func Registry(images []*Image) (http.Handler, error) {
	blobs := registry.NewDiskBlobHandler(filepath.Join(images[0].cache, "blobs"))
	h := registry.New(registry.WithBlobHandler(blobs), registry.Logger(log.New(io.Discard, "", 0)))
	for _, m := range images {
		if err := m.publish(h); err != nil {
			return nil, fmt.Errorf("publish %s: %w", m.Name, err)
		}
	}
	return h, nil
}

// publish stores configuration and manifest, and an index as the official images have one.
// The registry finds the layers in the cache.
func (m *Image) publish(h http.Handler) error {
	config := v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: m.Config, RootFS: v1.RootFS{Type: "layers"}}
	manifest := v1.Manifest{SchemaVersion: 2, MediaType: types.OCIManifestSchema1}
	for _, l := range m.layers {
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, l.DiffID)
		manifest.Layers = append(manifest.Layers, v1.Descriptor{MediaType: types.OCILayer, Digest: l.Digest, Size: l.Size})
	}
	var err error
	if manifest.Config, err = m.store(h, types.OCIConfigJSON, config); err != nil {
		return err
	}
	entry, err := m.store(h, types.OCIManifestSchema1, manifest)
	if err != nil {
		return err
	}
	entry.Platform = config.Platform()
	_, err = m.store(h, types.OCIImageIndex, v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex, Manifests: []v1.Descriptor{entry}})
	return err
}

func (m *Image) store(h http.Handler, kind types.MediaType, document any) (v1.Descriptor, error) {
	d := v1.Descriptor{MediaType: kind}
	text, err := json.Marshal(document)
	if err != nil {
		return d, err
	}
	if d.Digest, d.Size, err = v1.SHA256(bytes.NewReader(text)); err != nil {
		return d, err
	}
	method, path := http.MethodPut, "/manifests/"+d.Digest.String()
	switch kind {
	case types.OCIConfigJSON:
		method, path = http.MethodPost, "/blobs/uploads/?digest="+d.Digest.String()
	case types.OCIImageIndex:
		path = "/manifests/latest"
	}
	req, answer := httptest.NewRequest(method, "/v2/"+m.Name+path, bytes.NewReader(text)), httptest.NewRecorder()
	req.Header.Set("Content-Type", string(kind))
	if h.ServeHTTP(answer, req); answer.Code != http.StatusCreated {
		return d, fmt.Errorf("%s %s: status %d: %s", method, path, answer.Code, answer.Body)
	}
	return d, nil
}
