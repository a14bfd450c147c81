//go:build linux

package images

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sync/errgroup"
)

// cacheFormat changes when the same recipe is to give another layer.
const cacheFormat = "1"

// Image is a built image. Its files are in the user's cache directory.
type Image struct {
	Name   string
	Config v1.Config
	cache  string
	layers []layer
}

// layer is what a step has left. The cache has its files in KEY/tree, and as an archive in blobs/.
type layer struct {
	Key      string
	Digest   v1.Hash
	DiffID   v1.Hash
	Size     int64
	Packages []string
}

// Missing says why this machine cannot build images; "" if it can.
func Missing() string {
	if os.Geteuid() != 0 {
		return "building and running images needs root"
	}
	if release, _ := os.ReadFile("/etc/os-release"); !strings.Contains(string(release), "\nID=debian\n") {
		return "the images are built from Debian's packages, and this machine runs no Debian"
	}
	return ""
}

// Build builds the named images. It takes from the cache each layer whose steps have not changed.
func Build(ctx context.Context, names ...string) ([]*Image, error) {
	if why := Missing(); why != "" {
		return nil, errors.New(why)
	}
	home, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	cache := filepath.Join(home, "tenement-images", cacheFormat)
	for _, dir := range []string{"blobs/sha256", "apt/archives/partial", "empty", "root"} {
		if err := os.MkdirAll(filepath.Join(cache, dir), 0o700); err != nil {
			return nil, err
		}
	}
	built, failed := make([]*Image, len(names)), make([]error, len(names))
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU() + 2) // some wait for downloads
	for i, name := range names {
		built[i] = &Image{Name: name, cache: cache}
		group.Go(func() error { failed[i] = built[i].build(ctx); return nil })
	}
	_ = group.Wait() // failed has the errors, so that one does not hide the others
	return built, errors.Join(failed...)
}

func (m *Image) build(ctx context.Context) error {
	steps, err := readRecipe(m.Name)
	if err != nil {
		return err
	}
	key := ""
	for _, s := range steps {
		key = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %q", key, s)))
		if slices.Contains([]string{"APT", "RUN", "HOST", "FILE"}, s.word) {
			err = m.addLayer(ctx, key, s)
		} else {
			err = configure(&m.Config, s)
		}
		if err != nil {
			return fmt.Errorf("build %s: %s %s: %w", m.Name, s.word, s.args, err)
		}
	}
	return nil
}

// lock keeps other goroutines and processes out until the file is closed.
func (m *Image) lock(name string) (*os.File, error) {
	f, err := os.Create(filepath.Join(m.cache, name+".lock"))
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (m *Image) addLayer(ctx context.Context, key string, s step) error {
	held, err := m.lock(key)
	if err != nil {
		return err
	}
	defer held.Close() //nolint:errcheck // nothing was written
	l, dir := layer{Key: key}, filepath.Join(m.cache, key)
	note := filepath.Join(dir, "layer.json")
	if text, err := os.ReadFile(note); err == nil && json.Unmarshal(text, &l) == nil {
		m.layers = append(m.layers, l)
		return nil
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	script, args := s.body, []string(nil)
	switch s.word {
	case "APT":
		if l.Packages, err = m.download(ctx, filepath.Join(dir, "debs"), strings.Fields(s.args)); err != nil {
			return err
		}
		script, args = unpackDebs, []string{filepath.Join(dir, "debs")}
	case "RUN":
		script, args = inside, slices.Concat(m.Config.Env, []string{"/bin/sh", "-ec", s.body})
	case "FILE":
		script, args = `mkdir -p "./${1%/*}"; printf %s "$3" >"./$1"; chmod "$2" "./$1"`, append(strings.Fields(s.args), s.body)
	}
	if out, err := m.shell(ctx, dir, script, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	if err := l.pack(filepath.Join(dir, "tree"), filepath.Join(m.cache, "blobs", "sha256")); err != nil {
		return err
	}
	m.layers = append(m.layers, l)
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return os.WriteFile(note, text, 0o600)
}

// inside runs variables and a command in the image.
const inside = `mount -t proc proc proc; mount --rbind /dev dev; exec unshare --root=. /usr/bin/env -i "$@"`

// shell returns a script that runs on this machine in the image's root directory. What it changes there
// goes to dir/tree. Its mounts end with it.
func (m *Image) shell(ctx context.Context, dir, script string, args ...string) *exec.Cmd {
	lower := "empty"
	for _, l := range m.layers {
		lower = l.Key + "/tree:" + lower
	}
	const prelude = `umask 022; mkdir -p "$1/tree" "$1/work"
mount -t overlay -o "lowerdir=$2,upperdir=$1/tree,workdir=$1/work,redirect_dir=off,metacopy=off,index=off" overlay root
cd root; shift 2
`
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", prelude + script, "sh", dir, lower}, args...)...)
	cmd.Dir, cmd.SysProcAttr = m.cache, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	return cmd
}

// Command returns a program of the image, such as its database's client, that runs without ten on
// the caller's network. Variables may precede it. What it writes goes to the directory scratch.
func (m *Image) Command(ctx context.Context, scratch string, args ...string) *exec.Cmd {
	return m.shell(ctx, scratch, inside, slices.Concat(m.Config.Env, args)...)
}
