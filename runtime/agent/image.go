package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/image"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/storage"
)

// images keeps what was read from the trees of images, which never change.
type images struct {
	mu     sync.Mutex
	opened map[string]*image.Image
}

// mostImages bounds images. It forgets all when it is full.
const mostImages = 256

func (c *images) open(dir, digest string) (*image.Image, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if img, ok := c.opened[digest]; ok {
		return img, nil
	}
	img, err := image.Open(dir, digest)
	if errors.Is(err, bundle.ErrArchitecture) {
		return nil, fmt.Errorf("%w: deploy the image again, built for this architecture too", err)
	}
	if err != nil {
		return nil, err
	}
	if c.opened == nil || len(c.opened) == mostImages {
		c.opened = map[string]*image.Image{}
	}
	c.opened[digest] = img
	return img, nil
}

// imageSpec is [Agent.spec] for a service with an image.
func imageSpec(ref api.Ref, svc *api.Service, p place, start string) (driver.Spec, error) {
	img := p.app.image
	expand := func(text string) string { return p.expand(ref, text) }
	spec := driver.Spec{Ref: ref, Start: start, Root: img.Root, Dir: img.Dir(expand(svc.Workdir)), Image: &driver.Image{}}
	var err error
	if spec.Image.User, err = img.User(svc); err != nil {
		return spec, err
	}
	env := map[string]string{"PATH": image.DefaultPath, "HOME": spec.Image.User.Home}
	maps.Copy(env, img.Variables())
	maps.Copy(env, map[string]string{
		"PORT": strconv.Itoa(p.port), "SOCKET_PATH": p.socket,
		"TENEMENT_SERVICE": ref.Service, "TENEMENT_INSTANCE": ref.ID, "TENEMENT_DATA_DIR": p.dataDir,
	})
	for name, value := range svc.Env {
		env[name] = expand(value)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		spec.Env = append(spec.Env, name+"="+env[name])
	}
	words, err := img.Command(svc, expand)
	if err == nil {
		spec.Path, spec.Args, spec.Image.Init = words[0], words[1:], image.IsInit(words[0])
	}
	return spec, err
}

// imageCommandSpec is [Agent.commandSpec] for a service with an image. The entrypoint takes no part.
func imageCommandSpec(ref api.Ref, svc *api.Service, p place, t Task) (driver.Spec, error) {
	changed := *svc
	changed.Command, changed.Args, changed.Env = t.Command[0], nil, map[string]string{}
	maps.Copy(changed.Env, svc.Env)
	maps.Copy(changed.Env, t.Env)
	spec, err := imageSpec(ref, &changed, p, "")
	for _, arg := range t.Command[1:] {
		if t.Expand {
			arg = p.expand(ref, arg)
		}
		spec.Args = append(spec.Args, arg)
	}
	spec.Image.Init, spec.Image.Beside = false, p.beside
	return spec, err
}

// seedImage puts the volumes and the writable layer of an image in place. A command gets no layer of
// its own: the program may start at any time, and two roots can't share one.
func (a *Agent) seedImage(svc *api.Service, p place, spec *driver.Spec) (err error) {
	img := p.app.image
	if spec.Image.Volumes, err = img.VolumesOf(svc, spec.Dir, spec.Mounts); err != nil || p.beside != nil {
		return err
	}
	if err := img.CheckVolumes(spec.Image.Volumes); err != nil {
		return err
	}
	own, _ := filepath.Rel(a.cfg.DataDir, p.dataDir) // it was joined from that
	data, err := a.data.OpenRoot(own)
	if err != nil {
		return fmt.Errorf("fill volumes: %w", err)
	}
	defer data.Close() //nolint:errcheck // synced
	for _, v := range spec.Image.Volumes {
		if err := img.Seed(a.ctx, data, v, slices.Contains(fileSuffixes, filepath.Ext(v)) && !slices.Contains(img.Volumes, v), spec.UID); err != nil {
			return fmt.Errorf("fill volume %s: %w", v, err)
		}
	}
	switch {
	case spec.Attached:
	case svc.WritableRoot:
		layer, err := img.Layer(data)
		if err != nil {
			return fmt.Errorf("prepare writable layer: %w", err)
		}
		spec.Image.Layer = filepath.Join(p.dataDir, layer)
	default:
		return removeLayerIn(data)
	}
	return nil
}

// removeLayer removes the writable layer of an instance. The rest of its data may outlast it.
func (a *Agent) removeLayer(ref api.Ref) error {
	data, err := a.data.OpenRoot(dataPath(ref))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(removeLayerIn(data), data.Close())
}

func removeLayerIn(data *os.Root) error {
	if _, err := data.Lstat(storage.LayerDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return contents.Remove(data, storage.LayerDir)
}

// terminate asks the program to end, by the signal of its service or else of its image.
func (s *supervisor) terminate() error {
	sig := cmp.Or(image.Signal(s.m.Service.StopSignal), syscall.Signal(s.run.rec.StopSignal))
	if p, ok := s.run.proc.(driver.Signaler); ok && sig != 0 {
		return p.Signal(sig)
	}
	return s.run.proc.Terminate()
}
