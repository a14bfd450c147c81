package image

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tenement-fleet/tenement/runtime/bundle"
)

const (
	maxDocument  = 4 << 20 // of an index, a manifest or a configuration
	maxManifests = 64      // that are read for one image
)

// opener opens a manifest or a blob. The caller checks the content.
type opener func(ctx context.Context, d v1.Descriptor) (io.ReadCloser, error)

// resolver follows indexes to the variants of an image.
type resolver struct {
	open   opener
	wanted []string
	// partial says that an index may list manifests that are missing, as that of 'docker save' does.
	partial bool

	variants []variant
	others   []string // the platforms that were passed over
	seen     []v1.Hash
}

// read returns the checked content of a document.
func (r *resolver) read(ctx context.Context, d v1.Descriptor) ([]byte, error) {
	if d.Size > maxDocument {
		return nil, invalid("%s has %d bytes: want at most %d", d.Digest, d.Size, maxDocument)
	}
	body, err := r.open(ctx, d)
	if err != nil {
		return nil, err
	}
	defer body.Close() //nolint:errcheck // only read
	return io.ReadAll(checked(io.LimitReader(body, d.Size), d.Digest))
}

func (r *resolver) follow(ctx context.Context, d v1.Descriptor) error {
	if slices.Contains(r.seen, d.Digest) { // one image under several tags
		return nil
	}
	if r.seen = append(r.seen, d.Digest); len(r.seen) > maxManifests {
		return invalid("it has more than %d manifests", maxManifests)
	}
	text, err := r.read(ctx, d)
	switch {
	case r.partial && errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read manifest: %w", err)
	default:
		return r.document(ctx, d, text)
	}
}

func (r *resolver) document(ctx context.Context, d v1.Descriptor, text []byte) error {
	switch {
	case d.MediaType.IsIndex():
		return r.index(ctx, text)
	case d.MediaType.IsImage():
		return r.manifest(ctx, d.Digest, text)
	case d.MediaType.IsSchema1():
		return invalid("its manifest has Docker's old format 1: push it again with a current tool")
	default:
		return invalid("it is no container image, but %q", shown(string(d.MediaType)))
	}
}

// index takes one manifest for each wanted architecture: that for the oldest processors.
func (r *resolver) index(ctx context.Context, text []byte) error {
	index, err := v1.ParseIndexManifest(bytes.NewReader(text))
	if err != nil {
		return invalid("read its index: %s", shown(err.Error()))
	}
	level := func(d v1.Descriptor) string { return cmp.Or(d.Platform, &v1.Platform{}).Variant }
	slices.SortStableFunc(index.Manifests, func(a, b v1.Descriptor) int { return cmp.Compare(level(a), level(b)) })
	taken := map[string]bool{}
	for _, d := range index.Manifests {
		p, before := d.Platform, len(r.variants)
		switch {
		case !d.MediaType.IsIndex() && !d.MediaType.IsImage(), p != nil && taken[p.Architecture]:
			continue
		case p != nil && (p.OS != "linux" || !slices.Contains(r.wanted, p.Architecture)):
			r.others = append(r.others, platform(p.OS, p.Architecture))
			continue
		}
		if err := r.follow(ctx, d); err != nil {
			return err
		}
		if p != nil && len(r.variants) > before && d.Annotations["io.containerd.image.name"] == "" { // else another image may follow
			taken[p.Architecture] = true
		}
	}
	return nil
}

func (r *resolver) manifest(ctx context.Context, digest v1.Hash, text []byte) error {
	m, err := v1.ParseManifest(bytes.NewReader(text))
	if err != nil {
		return invalid("read its manifest: %s", shown(err.Error()))
	}
	if kind := m.Config.MediaType; kind != types.OCIConfigJSON && kind != types.DockerConfigJSON {
		return invalid("it is no container image, but %q", shown(cmp.Or(m.ArtifactType, string(kind))))
	}
	if len(m.Layers) > maxLayers {
		return invalid("it has %d layers: want at most %d", len(m.Layers), maxLayers)
	}
	if text, err = r.read(ctx, m.Config); err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	v := variant{id: digest.String()}
	if v.config, err = parseConfig(text); err != nil {
		return err
	}
	for _, d := range m.Layers {
		v.layers = append(v.layers, layer{size: d.Size, digest: d.Digest, open: func(ctx context.Context) (io.ReadCloser, error) { return r.open(ctx, d) }})
	}
	r.variants = append(r.variants, v)
	return nil
}

// configuration is what is kept of an image's own. Labels and history may take far more memory.
type configuration struct {
	OS, Architecture string
	diffIDs          []v1.Hash
	settings         bundle.Image
}

func parseConfig(text []byte) (*configuration, error) {
	file, err := v1.ParseConfigFile(bytes.NewReader(text))
	if err != nil {
		return nil, invalid("read its configuration: %s", shown(err.Error()))
	}
	c := &configuration{OS: file.OS, Architecture: file.Architecture, diffIDs: file.RootFS.DiffIDs, settings: *settingsOf(&file.Config)}
	if len(c.diffIDs) > maxLayers {
		return nil, invalid("its configuration lists %d layers: want at most %d", len(c.diffIDs), maxLayers)
	}
	if _, err := encodeSettings(&c.settings); err != nil {
		return nil, err
	}
	return c, nil
}

func encodeSettings(settings *bundle.Image) ([]byte, error) {
	text, err := json.Marshal(settings)
	if len(text) > bundle.MaxImageSettings {
		return nil, tooLarge("its ENV, ENTRYPOINT, CMD, VOLUME, EXPOSE and other settings have %d bytes: want at most %d; put long values into files",
			len(text), bundle.MaxImageSettings)
	}
	return text, err
}

// checker ends a stream with errDigest unless it has the digest.
type checker struct {
	from io.Reader
	want v1.Hash
	sum  hash.Hash
	err  error
}

func checked(from io.Reader, want v1.Hash) io.Reader {
	sum, err := v1.Hasher(want.Algorithm)
	return &checker{from, want, sum, err}
}

func (c *checker) Read(p []byte) (n int, _ error) {
	if c.err != nil {
		return 0, c.err
	}
	n, c.err = c.from.Read(p)
	c.sum.Write(p[:n])
	if errors.Is(c.err, io.EOF) && hex.EncodeToString(c.sum.Sum(nil)) != c.want.Hex {
		c.err = invalid("%w %s", errDigest, c.want)
	}
	return n, c.err
}
