package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/seed"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// fileSuffixes mark an entry of writable as a file while it exists nowhere. Any other is a folder.
var fileSuffixes = []string{".db", ".sqlite", ".sqlite3", ".json", ".log"}

// seedWritable copies each entry of writable that the data directory lacks from the working directory.
func (a *Agent) seedWritable(svc *api.Service, p place, spec *driver.Spec) error {
	if spec.Image != nil {
		return a.seedImage(svc, p, spec)
	}
	names, copied := spec.Writable, !p.app.mounted && driver.Contains(p.app.dir, spec.Dir)
	if copied {
		names = svc.Writable
	}
	if len(names) == 0 {
		return nil
	}
	own, _ := filepath.Rel(a.cfg.DataDir, p.dataDir) // it was joined from that
	data, err := a.data.OpenRoot(own)
	if err != nil {
		return fmt.Errorf("seed writable: %w", err)
	}
	defer data.Close() //nolint:errcheck // synced
	for _, name := range names {
		if _, err = data.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			err = a.seedOne(svc, p, spec, data, name)
		}
		if err == nil && copied {
			err = linkWritable(p, spec.Dir, name)
		}
		if err != nil {
			return fmt.Errorf("seed writable %q: %w", name, err)
		}
	}
	return nil
}

// linkWritable replaces an entry of the instance's copy of its bundle by a link into its data directory.
func linkWritable(p place, workdir, name string) error {
	root, err := os.OpenRoot(p.app.dir)
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // a directory
	link, target := filepath.Join(".", strings.TrimPrefix(workdir, p.app.dir), name), filepath.Join(p.dataDir, name)
	if have, _ := root.Readlink(link); have == target {
		return nil
	}
	return errors.Join(root.RemoveAll(link), root.MkdirAll(filepath.Dir(link), 0o755), root.Symlink(target, link))
}

// seedSource returns a directory, and the path in it from which an entry of writable is filled.
func (a *Agent) seedSource(svc *api.Service, p place, spec *driver.Spec, name string) (base, source string, err error) {
	path := filepath.Join(spec.Dir, name)
	if spec.InApp(path) || !p.app.mounted && driver.Contains(p.app.dir, path) {
		if base, err = a.cfg.Bundles.Dir(a.ctx, svc.RunBundle()); err != nil { // a copy may have its link already
			return "", "", err
		}
		source = strings.TrimPrefix(path, p.app.seen()+"/")
		if driver.Contains(driver.Resolved(filepath.Join(base, source)), driver.Resolved(filepath.Join(base, driver.SettingsFile))) {
			err = fmt.Errorf("%s is not for instances to see", driver.SettingsFile)
		}
		return base, source, err
	}
	base, source = onNode(spec, path)
	real := driver.Resolved(filepath.Join(base, source))
	for _, hidden := range spec.Hidden {
		if hidden = driver.Resolved(hidden); driver.Contains(real, hidden) || driver.Contains(hidden, real) {
			return "", "", fmt.Errorf("%s is not for instances to see", hidden)
		}
	}
	return followLinks(spec, base, source, real)
}

// seedOne goes on when the start's time is up, so that the next start finds a large folder copied.
func (a *Agent) seedOne(svc *api.Service, p place, spec *driver.Spec, data *os.Root, name string) error {
	base, source, err := a.seedSource(svc, p, spec, name)
	if err != nil {
		return err
	}
	from, err := os.OpenRoot(base)
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // only read
	if _, err := from.Stat(source); errors.Is(err, fs.ErrNotExist) {
		if slices.Contains(fileSuffixes, filepath.Ext(name)) {
			name = filepath.Dir(name)
		}
		return seed.MakeDirs(data, name, spec.UID)
	}
	if info, err := from.Lstat(source + "-wal"); err == nil && info.Mode().IsRegular() { // SQLite's newest transactions
		if err := seed.Copy(a.ctx, from, source+"-wal", data, name+"-wal", spec.UID); err != nil {
			return err
		}
	}
	return seed.Copy(a.ctx, from, source, data, name, spec.UID)
}

// followLinks returns the directory and the path in it to copy from, when links lead from source to
// real. Deploy tools make such links to a shared folder. They are followed only into base or a mount,
// and only if the program has no mount in which it could have made one.
func followLinks(spec *driver.Spec, base, source, real string) (dir, rest string, err error) {
	path := filepath.Join(base, source)
	controlled := func(m driver.Mount) bool { return spec.Controls(m.Source) }
	if real == path || spec.Root != "" || slices.ContainsFunc(spec.Mounts, controlled) {
		return base, source, nil
	}
	for _, m := range append([]driver.Mount{{Source: base}}, spec.Mounts...) {
		if dir = driver.Resolved(m.Source); dir == real { // it may be a file
			return filepath.Dir(real), filepath.Base(real), nil
		}
		if rest, below := strings.CutPrefix(real, dir+"/"); below {
			return dir, rest, nil
		}
	}
	return "", "", fmt.Errorf("it is a link, and %s", driver.MountAdvice(real))
}

// onNode returns where the node has what a program sees at a path below its working directory: a
// directory that the service names, and a path that must not lead out of it.
func onNode(spec *driver.Spec, path string) (base, rest string) {
	base = cmp.Or(spec.Repository, spec.Dir)
	target := base
	if spec.Root != "" {
		base, target = spec.Root, "/"
	}
	longest := 0
	for _, m := range spec.Mounts {
		if driver.Contains(m.Target, path) && len(m.Target) > longest {
			base, target, longest = m.Source, m.Target, len(m.Target)
		}
	}
	return base, filepath.Join(".", strings.TrimPrefix(path, filepath.Clean(target)))
}
