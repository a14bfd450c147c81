package image

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// IsLocal reports whether a path is meant as an image: it is a file, or a directory in the OCI layout.
func IsLocal(name string) bool {
	info, err := os.Stat(name)
	if err == nil && info.IsDir() {
		info, err = os.Stat(filepath.Join(name, "oci-layout"))
	}
	return err == nil && !info.IsDir()
}

// Open reads an OCI layout, or an archive of one or of 'docker save'. An archive may be compressed, or a pipe.
func Open(ctx context.Context, name string, o Options) (*Flat, error) {
	flat, err := open(ctx, name, &o)
	if err != nil {
		return nil, fmt.Errorf("read image %s: %w", name, err)
	}
	return flat, nil
}

// files opens a file of a layout or an archive, and returns its size.
type files func(name string) (io.ReadCloser, int64, error)

func open(ctx context.Context, name string, o *Options) (*Flat, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // only read
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return readLayout(ctx, filesIn(name), o)
	}
	copied, err := newSpool(o)
	if err != nil {
		return nil, err
	}
	defer copied.Close() //nolint:errcheck // it is temporary
	all, err := filesOf(ctx, file, copied)
	if err != nil {
		return nil, err
	}
	return readLayout(ctx, all, o)
}

func filesIn(dir string) files {
	return func(name string) (io.ReadCloser, int64, error) {
		file, err := os.OpenInRoot(dir, name)
		if err != nil {
			return nil, 0, err
		}
		info, err := file.Stat()
		if err != nil {
			return nil, 0, errors.Join(err, file.Close())
		}
		return file, info.Size(), nil
	}
}

const wantArchive = "want the archive of 'docker save', or an OCI layout"

// filesOf copies the files of an archive to a spool. The manifest may come last.
func filesOf(ctx context.Context, archive io.Reader, to *spool) (files, error) {
	plain, err := decompressed(archive)
	if err != nil {
		return nil, err
	}
	defer plain.Close() //nolint:errcheck // only read
	t := newTree(to)
	for entries := tar.NewReader(&metered{ctx: ctx, from: plain, left: &to.allowance}); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, invalid("it is no tar, or is cut off: %s", wantArchive)
		}
		if err == nil || errors.Is(err, tar.ErrInsecurePath) {
			err = t.add(h, entries)
		}
		if err != nil {
			return nil, err
		}
	}
	return func(name string) (io.ReadCloser, int64, error) {
		n, _ := t.find(name, true) // Docker links a layer that it has twice
		if n == nil || n.file == nil || n.children != nil {
			return nil, 0, &fs.PathError{Op: "open", Path: shown(name), Err: fs.ErrNotExist}
		}
		return io.NopCloser(io.NewSectionReader(to.file, n.file.Offset, n.file.Size)), n.file.Size, nil
	}, to.flush()
}

func (f files) read(name string) ([]byte, error) {
	file, size, err := f(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // only read
	if size > maxDocument {
		return nil, tooLarge("%s has %d bytes: want at most %d", shown(name), size, maxDocument)
	}
	return io.ReadAll(io.LimitReader(file, size))
}

func readLayout(ctx context.Context, all files, o *Options) (*Flat, error) {
	r := resolver{wanted: o.wanted(), partial: true, open: func(_ context.Context, d v1.Descriptor) (io.ReadCloser, error) {
		file, _, err := all(path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex))
		return file, err
	}}
	index, err := all.read("index.json")
	if err == nil {
		err = r.index(ctx, index)
	} else if errors.Is(err, fs.ErrNotExist) {
		r.variants, err = readSaved(all)
	}
	if err != nil {
		return nil, err
	}
	return flatten(ctx, r.variants, r.others, o)
}

// readSaved reads the format that 'docker save' wrote before version 25, and Podman still writes.
func readSaved(all files) (variants []variant, _ error) {
	text, err := all.read("manifest.json")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, invalid("it has neither index.json nor manifest.json: %s; that of 'docker export' lacks the image's settings", wantArchive)
	}
	var saved []struct {
		Config string
		Layers []string
	}
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		return nil, fmt.Errorf("read manifest.json: %w", err)
	}
	if len(saved) > maxManifests {
		return nil, invalid("it has more than %d manifests", maxManifests)
	}
	for _, s := range saved {
		v := variant{id: shown(s.Config)}
		if text, err = all.read(s.Config); err == nil {
			v.config, err = parseConfig(text)
		}
		for i := 0; i < len(s.Layers) && err == nil; i++ {
			var l layer
			l, err = all.layer(s.Layers[i])
			v.layers = append(v.layers, l)
		}
		if err != nil {
			return nil, err
		}
		variants = append(variants, v)
	}
	return variants, nil
}

func (f files) layer(name string) (layer, error) {
	file, size, err := f(name)
	if err != nil {
		return layer{}, err
	}
	return layer{size: size, open: func(context.Context) (io.ReadCloser, error) {
		file, _, err := f(name)
		return file, err
	}}, file.Close()
}
