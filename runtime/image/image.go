// Package image turns a container image into a bundle. It reads the image from a registry or from a
// file, and flattens its layers in memory. No name in a layer ever reaches this machine's file system.
// The DESIGN.md of runtime/bundle gives the reasons.
package image

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
)

// Options say what is taken of an image, and where.
type Options struct {
	// Architectures are those of the servers. The image must have one of them. Empty takes all on which ten runs.
	Architectures []string
	// TempDir holds the contents of the files until [Flat.Close]; empty is the system's.
	TempDir string
	// Room, if set, returns an error unless TempDir has room for that many more bytes.
	Room func(more int64) error
	// Log, if set, gets a line for each step.
	Log io.Writer
}

func (o *Options) say(format string, args ...any) {
	if o.Log != nil {
		fmt.Fprintf(o.Log, format+"\n", args...)
	}
}

func (o *Options) wanted() []string {
	if len(o.Architectures) == 0 {
		return []string{"amd64", "arm64"}
	}
	return o.Architectures
}

// Flat is an image that is ready for [bundle.Push].
type Flat struct {
	Tree *bundle.Tree
	// Architectures are those that the tree has files for.
	Architectures []string
	spool         *spool
}

// Close frees the temporary space. The tree can't be pushed afterwards.
func (f *Flat) Close() error { return f.spool.Close() }

// variant is an image for one platform, as its configuration describes it.
type variant struct {
	id     string // the digest of its manifest, or else of its configuration
	config *configuration
	layers []layer
}

func invalid(format string, args ...any) error { return api.Errorf(api.CodeInvalid, format, args...) }

// platform names what a program needs of a machine.
func platform(system, arch string) string {
	if system == "linux" {
		return shown(arch)
	}
	return shown(system + "/" + arch)
}

// noneFits explains that an image has only other platforms than the wanted ones.
func noneFits(has, wanted []string) error {
	has = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(has))), func(p string) bool { return p == "unknown/unknown" || p == "/" })
	list := strings.Join(has[:min(len(has), 12)], ", ")
	switch {
	case len(has) == 0:
		return invalid("it is no container image: it has files for no platform")
	case !slices.ContainsFunc(has, func(p string) bool { return !strings.Contains(p, "/") }):
		return invalid("it is for %s, not for Linux: name an image for Linux", list)
	default:
		return invalid("it is for %s, and the servers are %s: build it with --platform linux/%s", list, strings.Join(wanted, ", "), wanted[0])
	}
}

// flatten reads the layers of the variants that the servers can run.
func flatten(ctx context.Context, all []variant, others []string, o *Options) (_ *Flat, err error) {
	all = slices.DeleteFunc(all, func(v variant) bool {
		others = append(others, platform(v.config.OS, v.config.Architecture))
		return v.config.OS != "linux" || !slices.Contains(o.wanted(), v.config.Architecture)
	})
	if len(all) == 0 {
		return nil, noneFits(others, o.wanted())
	}
	flat := &Flat{}
	if flat.spool, err = newSpool(o); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = flat.Close() // the first error matters
		}
	}()
	var done []bundle.ImageVariant
	for _, v := range all {
		if slices.Contains(flat.Architectures, v.config.Architecture) {
			return nil, invalid("it holds several images for %s: save only one", v.config.Architecture)
		}
		files, err := v.flatten(ctx, flat.spool, o)
		if err != nil {
			return nil, err
		}
		done, flat.Architectures = append(done, files), append(flat.Architectures, files.Architecture)
	}
	if err := flat.spool.flush(); err != nil {
		return nil, err
	}
	if flat.Tree, err = bundle.ScanImage(ctx, done, flat.spool.file); err != nil {
		return nil, err
	}
	return flat, nil
}

const maxLayers = 512

func (v *variant) flatten(ctx context.Context, to *spool, o *Options) (out bundle.ImageVariant, _ error) {
	ids := v.config.diffIDs
	if len(ids) != len(v.layers) {
		return out, invalid("it has %d layers, and its configuration lists %d: want as many", len(v.layers), len(ids))
	}
	o.say("linux/%s is %s", v.config.Architecture, v.id)
	t := newTree(to)
	for i, l := range v.layers {
		o.say("layer %d of %d: %s, %s", i+1, len(ids), api.ShortDigest(ids[i].String()), (api.Size(l.size)+api.KiB-1)/api.KiB*api.KiB)
		if err := l.apply(ctx, t, ids[i]); err != nil {
			return out, fmt.Errorf("read layer %d: %w", i+1, err)
		}
	}
	settings := v.config.settings
	for _, volume := range settings.Volumes {
		if n, _ := t.find(volume, true); n != nil { // a volume need not exist
			settings.Owner = cmp.Or(settings.Owner, n.owner)
		}
	}
	text, err := encodeSettings(&settings)
	if err != nil {
		return out, err
	}
	config := &bundle.ImageFile{Mode: 0o644, Size: int64(len(text))}
	err = to.add(config, bytes.NewReader(text))
	return bundle.ImageVariant{Architecture: v.config.Architecture, Config: config, Root: t.root.export()}, err
}

// settingsOf returns what an image says about its program.
func settingsOf(c *v1.Config) *bundle.Image {
	img := &bundle.Image{Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env, Workdir: c.WorkingDir, User: c.User, StopSignal: c.StopSignal}
	for text := range c.ExposedPorts {
		first, _, _ := strings.Cut(strings.TrimSuffix(strings.ToLower(text), "/tcp"), "-")
		if port, err := strconv.ParseUint(first, 10, 16); err == nil && port != 0 && !strings.HasSuffix(text, "/udp") {
			img.Ports = append(img.Ports, int(port))
		}
	}
	for volume := range maps.Keys(c.Volumes) {
		if volume = path.Clean("/" + volume); volume != "/" {
			img.Volumes = append(img.Volumes, volume)
		}
	}
	img.Ports, img.Volumes = slices.Compact(slices.Sorted(slices.Values(img.Ports))), slices.Compact(slices.Sorted(slices.Values(img.Volumes)))
	h := c.Healthcheck
	if h == nil || len(h.Test) < 2 || h.Test[0] != "CMD" && h.Test[0] != "CMD-SHELL" {
		return img
	}
	img.Health = &bundle.ImageHealth{
		Command: h.Test[1:], Interval: max(h.Interval, 0), Timeout: max(h.Timeout, 0), StartPeriod: max(h.StartPeriod, 0), Retries: max(h.Retries, 0),
	}
	if h.Test[0] == "CMD-SHELL" {
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		img.Health.Command = slices.Concat(shell, h.Test[1:])
	}
	return img
}

// shown makes text of an image or a registry fit for a message.
func shown(text string) string {
	const most = 240
	quoted := strconv.Quote(text[:min(len(text), most)])
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

var errDigest = errors.New("its content does not match its digest")
