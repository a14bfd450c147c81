package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/seed"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/storage"
)

// Seed fills a volume from the image, unless the data directory has it. A volume that the image lacks
// too is an empty directory, or with file an empty file.
func (img *Image) Seed(ctx context.Context, data *os.Root, volume string, file bool, uid int) error {
	name := volume[1:]
	if _, err := data.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	source, err := img.resolve(volume)
	switch {
	case errors.Is(err, fs.ErrNotExist) && file:
		return errors.Join(seed.MakeDirs(data, path.Dir(name), uid), data.WriteFile(name, nil, 0o600), data.Lchown(name, uid, uid))
	case errors.Is(err, fs.ErrNotExist):
		return seed.MakeDirs(data, name, uid)
	case err != nil:
		return err
	case source == ".":
		return errors.New("it is a link to the image's root")
	}
	from, err := os.OpenRoot(img.Root)
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // only read
	return seed.Copy(ctx, from, source, data, name, uid)
}

// CheckVolumes fails if links make two volumes the same files. Each would get a copy of them.
func (img *Image) CheckVolumes(volumes []string) error {
	sources := make([]string, len(volumes))
	for i, v := range volumes {
		source, err := img.resolve(v)
		if err != nil {
			continue // the image has nothing there
		}
		sources[i] = "/" + source
		for k, other := range sources[:i] {
			if driver.Contains(other, sources[i]) || other != "" && driver.Contains(sources[i], other) {
				return fmt.Errorf("the volumes %s and %s are the same files, by a link in the image", volumes[k], v)
			}
		}
	}
	return nil
}

// resolve returns a path of the image without links, relative to its root.
func (img *Image) resolve(name string) (string, error) {
	f, err := driver.OpenIn(img.Root, name)
	if err != nil {
		return "", err
	}
	defer f.Close() //nolint:errcheck // only named
	real, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	return filepath.Join(".", strings.TrimPrefix(real, driver.Resolved(img.Root))), err
}

// Layer returns the image's writable layer in a data directory. It removes that of another image.
//
// It also removes a layer that was copied, by a move or a restore: a copy lacks the marks by which
// overlayfs hides removed files. The inode in the layer's name tells a copy.
func (img *Image) Layer(data *os.Root) (string, error) {
	for range 2 {
		if err := data.Mkdir(storage.LayerDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
		info, err := data.Lstat(storage.LayerDir)
		if err != nil {
			return "", err
		}
		st := info.Sys().(*syscall.Stat_t)
		name := fmt.Sprintf("%s/%s-%d", storage.LayerDir, api.ShortDigest(img.Digest), st.Ino)
		if info.IsDir() && st.Uid == 0 { // then the program has never been in there
			entries, err := fs.ReadDir(data.FS(), storage.LayerDir)
			switch {
			case err != nil:
				return "", err
			case len(entries) == 0:
				return name, data.Mkdir(name, 0o700)
			case entries[0].Name() == path.Base(name):
				return name, nil
			}
		}
		if err := contents.Remove(data, storage.LayerDir); err != nil {
			return "", err
		}
	}
	return "", errors.New("something else has taken its place")
}
