//go:build linux

package images

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// unpackDebs unpacks the packages in the directory $1 and runs none of their scripts. It leaves out
// what Debian's slim images leave out.
const unpackDebs = `
ls -S "$1"/*.deb | xargs -P "$(nproc)" -n 1 bash -o pipefail -c 'dpkg-deb --fsys-tarfile "$0" |
  tar -x --keep-directory-symlink --exclude=./usr/share/doc --exclude=./usr/share/man --exclude=./usr/share/info --exclude=./usr/share/locale'
rm -r "$1"
[ ! -x sbin/ldconfig ] || chroot . /sbin/ldconfig`

// download fetches into dir the wanted packages and their dependencies, and returns their names.
// It leaves out those that the image has, and those that match a word "-PATTERN".
func (m *Image) download(ctx context.Context, dir string, words []string) ([]string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	var wanted, unwanted []string
	for _, word := range words {
		if pattern, not := strings.CutPrefix(word, "-"); not {
			unwanted = append(unwanted, pattern)
		} else {
			wanted = append(wanted, word)
		}
	}
	for _, l := range m.layers {
		unwanted = append(unwanted, l.Packages...)
	}
	names, err := m.fetch(ctx, dir, wanted, unwanted)
	if err == nil {
		return names, nil
	}
	// The machine's lists of packages may be missing or old.
	held, err := m.lock("apt")
	if err != nil {
		return nil, err
	}
	defer held.Close() //nolint:errcheck // nothing was written
	if _, err := m.apt(ctx, dir, "update"); err != nil {
		return nil, err
	}
	return m.fetch(ctx, dir, wanted, unwanted)
}

func (m *Image) fetch(ctx context.Context, dir string, wanted, unwanted []string) ([]string, error) {
	plan, err := m.apt(ctx, dir, append([]string{"install", "--simulate", "--no-install-recommends"}, wanted...)...)
	if err != nil {
		return nil, err
	}
	var names []string
	for line := range strings.Lines(plan) {
		rest, ok := strings.CutPrefix(line, "Inst ")
		name, _, _ := strings.Cut(rest, " ")
		if ok && !slices.ContainsFunc(unwanted, func(pattern string) bool { is, _ := path.Match(pattern, name); return is }) {
			names = append(names, name)
		}
	}
	_, err = m.apt(ctx, dir, append([]string{"download"}, names...)...)
	return names, err
}

// apt runs apt-get as on a machine that has no package installed.
func (m *Image) apt(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "apt-get", append([]string{
		"-q", "-o", "Dir::State::status=/dev/null", "-o", "APT::Sandbox::User=root", "-o", "Acquire::Retries=3",
		"-o", "Dir::Cache=" + filepath.Join(m.cache, "apt"), "-o", "Dir::Cache::pkgcache=pkgcache.bin",
	}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("apt-get %s: %w\n%s", args[0], err, out)
	}
	return string(out), nil
}
