// Package image works out how the program of a container image starts: as who, with which command and
// which data. The image is hostile.
package image

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Image is an unpacked image, with what was read from its files.
type Image struct {
	*bundle.Image
	Digest string

	passwd, group string
	dropsTo       string // see [Image.User]
}

// Open reads the image in the tree of a bundle.
func Open(dir, digest string) (*Image, error) {
	unpacked, err := bundle.OpenImage(dir)
	if err != nil {
		return nil, err
	}
	img := &Image{Image: unpacked, Digest: digest}
	img.readUsers()
	return img, nil
}

// Command returns the program and its arguments. expand is applied to the service's words.
func (img *Image) Command(svc *api.Service, expand func(string) string) ([]string, error) {
	words := slices.Clone(img.Entrypoint)
	switch {
	case svc.Command != "":
		words = []string{expand(svc.Command)}
	case svc.Args == nil:
		words = append(words, img.Cmd...)
	}
	for _, arg := range svc.Args {
		words = append(words, expand(arg))
	}
	if len(words) == 0 || words[0] == "" {
		return nil, errors.New("the image names no program: set command")
	}
	if name, _, variable := strings.Cut(words[0], "="); variable && !strings.Contains(name, "/") { // the value may be a secret
		return nil, &api.FieldError{Field: "command", Got: name + "=…", Want: "a program: variables belong in env"}
	}
	return words, nil
}

// inits are programs that do the work of process 1. Some refuse to be any other.
var inits = []string{"init", "tini", "tini-static", "dumb-init", "catatonit", "s6-svscan", "my_init"}

// IsInit reports whether a program wants to be process 1.
func IsInit(program string) bool { return slices.Contains(inits, path.Base(program)) }

// Variables returns the image's environment.
func (img *Image) Variables() map[string]string {
	env := map[string]string{}
	for _, entry := range img.Env {
		if name, value, ok := strings.Cut(entry, "="); ok && name != "" {
			env[name] = value
		}
	}
	return env
}

// Dir returns the working directory. The service's own, if relative, is below the image's.
func (img *Image) Dir(own string) string {
	if path.IsAbs(own) {
		return path.Clean(own)
	}
	return path.Join("/", img.Workdir, own)
}

// mostVolumes bounds the mounts of a start.
const mostVolumes = 64

// VolumesOf returns the paths that hold a service's data: the image's volumes and the entries of
// writable. It leaves out what lies in another, in a mount or in a place of the kernel's.
func (img *Image) VolumesOf(svc *api.Service, dir string, mounts []driver.Mount) ([]string, error) {
	all := map[string]bool{}
	for _, v := range img.Volumes {
		all[path.Join("/", v)] = true
	}
	for _, w := range svc.Writable {
		if !path.IsAbs(w) {
			w = path.Join(dir, w)
		}
		all[w] = true
	}
	delete(all, "/")
	if len(all) > mostVolumes {
		return nil, fmt.Errorf("the image's volumes and writable name %d paths: at most %d can hold data", len(all), mostVolumes)
	}
	covered := []string{"/proc", "/dev", "/sys"}
	for _, m := range mounts {
		covered = append(covered, m.Target)
	}
	var volumes []string
	for _, v := range slices.Sorted(maps.Keys(all)) {
		if !slices.ContainsFunc(covered, func(c string) bool { return driver.Contains(c, v) }) {
			volumes, covered = append(volumes, v), append(covered, v)
		}
	}
	return volumes, nil
}

// Signal returns the signal of a name such as "SIGQUIT", "quit", "3" or "SIGRTMIN+3"; 0 for any other.
func Signal(name string) syscall.Signal {
	const firstRealtime, last = 34, 64
	name = strings.TrimPrefix(strings.ToUpper(name), "SIG")
	n, err := strconv.Atoi(name)
	if rest, realtime := strings.CutPrefix(name, "RTMIN"); realtime {
		n, err = strconv.Atoi(cmp.Or(rest, "0"))
		n += firstRealtime
	}
	if err == nil && n > 0 && n <= last {
		return syscall.Signal(n)
	}
	return unix.SignalNum("SIG" + name)
}
