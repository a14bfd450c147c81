//go:build amd64 || arm64

package rootfs

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// secrets are the paths of the node that a program must not see.
type secrets struct {
	Directories, Files []string
}

// findSecrets resolves the links in hidden paths. A file is hidden under its own name, too, even while
// it is missing or a link: an editor may be replacing it.
func findSecrets(paths []string) (s secrets) {
	for _, p := range paths {
		if info, err := os.Stat(p); err == nil && info.IsDir() {
			s.Directories = append(s.Directories, driver.Resolved(p))
		} else {
			s.Files = append(s.Files, driver.Resolved(p), filepath.Join(driver.Resolved(filepath.Dir(p)), filepath.Base(p)))
		}
	}
	s.Files = slices.Compact(s.Files)
	return s
}

// copySuffixes are what editors and tools append to the name of a file for a copy of it.
var copySuffixes = []string{"~", "#", ".bak", ".new", ".old", ".orig", ".rej", ".save", ".sw", ".tmp"}

// isFile reports whether a path is a hidden file, or an editor's copy beside it.
func (s secrets) isFile(p string) bool {
	return slices.ContainsFunc(s.Files, func(file string) bool {
		rest, ok := strings.CutPrefix(strings.TrimLeft(path.Base(p), ".#"), strings.TrimLeft(path.Base(file), "."))
		return p == file || ok && path.Dir(p) == path.Dir(file) &&
			slices.ContainsFunc(copySuffixes, func(suffix string) bool { return strings.HasPrefix(rest, suffix) })
	})
}

// touch reports whether a bind mount of a path would show something hidden.
func (s secrets) touch(p string) bool {
	overlaps := func(hidden string) bool { return driver.Contains(p, hidden) || driver.Contains(hidden, p) }
	return s.isFile(p) || slices.ContainsFunc(s.Files, overlaps) || slices.ContainsFunc(s.Directories, overlaps)
}

// hide puts nothing in the place of whatever shows a secret. A program sees what is put there
// afterwards.
func (t *Tree) hide(s secrets) error {
	var shown []*Tree
	var sources []string
	t.walk("/", func(_ string, here *Tree) {
		if here.kind == bound {
			shown, sources = append(shown, here), append(sources, driver.Resolved(here.source))
		}
	})
	hidden := slices.Concat(s.Directories, s.Files)
	for i, here := range shown {
		for _, real := range hidden {
			if driver.Contains(real, sources[i]) {
				*here = Tree{kind: hiding, file: here.file}
				break
			}
			if !driver.Contains(sources[i], real) {
				continue
			}
			if err := here.cover(strings.TrimPrefix(real, sources[i]), real); err != nil {
				return fmt.Errorf("hide %s: %w", real, plain(err))
			}
		}
	}
	t.dropFiles(s)
	return nil
}

// cover puts nothing in the place of a file or directory within what is bound.
func (t *Tree) cover(name, real string) error {
	info, err := os.Lstat(real)
	// The kernel takes a cover off when somebody renames another file over the covered one, as editors
	// do. So the program sees a mirror of the directory, from which hide removes the file.
	if (err != nil || !info.IsDir()) && t.mirrorWay(path.Dir(name)) == filepath.Dir(real) {
		return nil
	}
	if err != nil || info.Mode().Type() == os.ModeSymlink {
		return nil //nolint:nilerr // there is nothing to cover
	}
	within, err := t.at(name)
	if err == nil {
		*within = Tree{kind: hiding, file: !info.IsDir()}
	}
	return err
}

// mirrorWay makes a mirror of each directory of the node from t down to dir, so that what is planned
// in dir stays when one of them is replaced. It returns what dir mirrors; "" if it can't be a mirror,
// because the program may write there or it is too large.
func (t *Tree) mirrorWay(dir string) string {
	here := t
	for _, part := range append(strings.FieldsFunc(dir, func(r rune) bool { return r == '/' }), "") {
		if here.kind == bound && here.writable {
			return ""
		}
		if here.kind == bound || here.kind == existing {
			_ = here.open() // or it stays bound
		}
		if part == "" {
			break
		}
		if here.below[part] == nil && (here.source == "" || !exists(filepath.Join(here.source, part))) {
			return ""
		}
		var err error
		if here, err = here.at(part); err != nil {
			return ""
		}
	}
	return here.mirror
}

// addWritable shows a folder or file of the data directory in the working directory. A file is shown
// as a link, because SQLite makes its journal beside the real file.
func (t *Tree) addWritable(spec driver.Spec, name string) error {
	target := filepath.Join(spec.Dir, name)
	if spec.InApp(spec.Dir) {
		if rest, ok := strings.CutPrefix(driver.Resolved(spec.OnNode(spec.Dir)), driver.Resolved(spec.App)+"/"); ok {
			target = filepath.Join(driver.AppDir, rest, name)
		}
	} else if t.behindLink(spec.Dir) || t.shows(spec.Dir) && t.leadsAway(spec.Dir) {
		target = filepath.Join(driver.Resolved(spec.Dir), name)
	}
	t.mirrorWay(filepath.Dir(target))
	here, err := t.at(target)
	if err != nil {
		return err
	}
	source := filepath.Join(driver.Resolved(spec.Data), name)
	if info, err := os.Lstat(source); err == nil && info.IsDir() {
		*here = Tree{kind: bound, source: source, writable: true, exact: true}
	} else {
		*here = Tree{kind: linked, source: filepath.Join(spec.Data, name)}
	}
	return nil
}
