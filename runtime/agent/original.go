package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/seed"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Catalog is implemented by Specs that know the services without an instance on this node, too.
// Without it the agent moves no data of the original tenement.
type Catalog interface {
	AllServices() iter.Seq[*api.Service]
}

// form is a way to name an instance's directory in the original tenement, where {data_dir} was the
// server's. A form means {data_dir}, unless an earlier version of ten has made the deeper path.
type form struct {
	text string
	// mark is an empty file in the data directory. It says that the form means {data_dir} for good,
	// even if the program makes a folder that is named like its id.
	mark string
}

var byID = form{"{data_dir}/{id}", ".ten-id-is-here"}

func formsOf(service string) []form {
	const mark = ".ten-name-id-is-here"
	return []form{{"{data_dir}/{name}/{id}", mark}, {"{data_dir}/" + service + "/{id}", mark}, byID}
}

// pathEnds are the characters that end a path within a text.
const pathEnds = " \t\n'\":;,?&)"

// shorten replaces the form by {data_dir}. For each use it returns the name that follows, or "".
func (f form) shorten(text string) (short string, names []string) {
	parts := strings.Split(text, f.text)
	short = parts[0]
	for _, rest := range parts[1:] {
		if rest != "" && strings.IndexAny(rest, "/"+pathEnds) != 0 { // as in {data_dir}/{id}.db
			short += f.text + rest
			continue
		}
		short += "{data_dir}" + rest
		name := strings.TrimPrefix(rest, "/") + "/"
		names = append(names, name[:strings.IndexAny(name, "/"+pathEnds)])
	}
	return short, names
}

// uses returns the name that follows each use of the form in a service.
func (f form) uses(svc *api.Service) (all []string) {
	for _, text := range slices.AppendSeq(slices.Clone(svc.Args), maps.Values(svc.Env)) {
		_, names := f.shorten(text)
		all = append(all, names...)
	}
	return all
}

// shortForms returns the forms that mean the instance's data directory.
func (a *Agent) shortForms(ref api.Ref, svc *api.Service) []form {
	return slices.DeleteFunc(formsOf(ref.Service), func(f form) bool {
		return len(f.uses(svc)) == 0 || !a.has(dataPath(ref), f.mark) && a.has(api.Expand(f.text, ref, dataPath(ref), 0, ""))
	})
}

// has reports whether there may be something at a path below DataDir.
func (a *Agent) has(parts ...string) bool {
	_, err := a.data.Lstat(path.Join(parts...))
	return !errors.Is(err, fs.ErrNotExist)
}

// expand replaces the placeholders in a text of a service.
func (p place) expand(ref api.Ref, text string) string {
	text = p.app.rewrite(text)
	for _, f := range p.short {
		text, _ = f.shorten(text)
	}
	return api.Expand(text, ref, p.dataDir, p.port, p.socket)
}

// markForms makes the marks of forms. It is called once the program is ready, because some programs
// want an empty directory at their first start.
func (a *Agent) markForms(ref api.Ref, forms []form) error {
	for _, f := range forms {
		file, err := a.data.OpenFile(path.Join(dataPath(ref), f.mark), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			err = file.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// moveOriginal moves what the original stored at DataDir/{id} into the instance's data directory. If
// it leaves something behind, it returns why. One rename takes the data for the instance; after a crash
// the next start goes on from there.
func (a *Agent) moveOriginal(ref api.Ref, svc *api.Service, p place) (note string, err error) {
	if !slices.Contains(p.short, byID) {
		return "", nil
	}
	own, from := dataPath(ref), filepath.Join(a.cfg.DataDir, ref.ID)
	taken := own + ".original"
	if !a.has(taken) {
		entries := a.originalData(ref)
		if len(entries) == 0 {
			return "", nil
		}
		if why := a.whyNotMove(ref, svc, entries); why != "" {
			return fmt.Sprintf("nothing was moved from %s, because %s: stop the instance and move its files to %s", from, why, p.dataDir), nil
		}
		if err := a.data.Rename(ref.ID, taken); err != nil {
			return "", err
		}
	}
	// After Disown, the start gives everything in the directory to a new user.
	if err := errors.Join(durable.SyncDir(filepath.Dir(p.dataDir)), a.markForms(ref, p.short), a.users.Disown(own)); err != nil {
		return "", err
	}
	left, err := seed.Move(a.ctx, a.data, taken, own)
	if err != nil {
		return "", err
	}
	if len(left) > 0 {
		return fmt.Sprintf("%q is both in %s and in %[2]s.original: remove one of them", left[0], p.dataDir), nil
	}
	a.cfg.Logger.Info("data moved", "instance", ref, "from", from, "to", p.dataDir)
	return "", nil
}

// originalData lists DataDir/{id}, unless that is the directory of a service with nothing but instances.
func (a *Agent) originalData(ref api.Ref) []fs.DirEntry {
	catalog, ok := a.cfg.Specs.(Catalog)
	if info, err := a.data.Lstat(ref.ID); !ok || err != nil || !info.IsDir() {
		return nil
	}
	entries, err := fs.ReadDir(a.data.FS(), ref.ID)
	a.logError("data of the original not read", ref, err)
	for svc := range catalog.AllServices() {
		if svc.Name == ref.ID && !slices.ContainsFunc(entries, isFile) {
			return nil
		}
	}
	return entries
}

func isFile(e fs.DirEntry) bool { return e.Type().IsRegular() }

// whyNotMove returns "" if DataDir/{id} is the instance's alone. A visitor can choose an id, so the
// name of the directory is not enough.
func (a *Agent) whyNotMove(ref api.Ref, svc *api.Service, entries []fs.DirEntry) string {
	dir := filepath.Join(a.cfg.DataDir, ref.ID)
	inside := func(p string) bool { return driver.Contains(dir, p) }
	own := byID.uses(svc)
	there := func(name string) bool {
		return strings.Trim(name, ".") != "" && a.has(ref.ID, api.Expand(name, ref, "", 0, ""))
	}
	for other := range a.cfg.Specs.(Catalog).AllServices() {
		twin, names := api.Ref{Service: other.Name, ID: ref.ID}, byID.uses(other)
		theirs := func(name string) bool { return !slices.Contains(own, name) && there(name) }
		switch {
		case other.Name == ref.ID || inside(other.Workdir) || inside(other.Command) || inside(other.Rootfs) ||
			slices.ContainsFunc(other.Mounts, func(m api.Mount) bool { source, _, _, _ := m.Parse(); return inside(source) }):
			return "it is a directory of service " + other.Name
		case twin != ref && len(names) > 0 && (a.cfg.Specs.Exists(twin) || a.has(dataPath(twin)) || slices.ContainsFunc(names, theirs)):
			return fmt.Sprintf("the services %s and %s share the id %s", ref.Service, other.Name, ref.ID)
		}
	}
	// The directory of a service that was removed has nothing but directories.
	recognized := slices.ContainsFunc(own, there) || slices.Contains(own, "") && slices.ContainsFunc(entries, isFile)
	switch {
	case !recognized || slices.ContainsFunc(a.cfg.Hidden, inside):
		return "it does not look like the data that the service names"
	case !svc.Persist():
		return "storage_persist = false would remove it"
	}
	for _, e := range entries {
		if a.has(dataPath(ref), e.Name()) {
			return fmt.Sprintf("the instance has its own %q", e.Name())
		}
	}
	return ""
}
