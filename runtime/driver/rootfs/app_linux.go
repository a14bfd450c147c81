//go:build amd64 || arm64

package rootfs

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// addApp shows the program's bundle. It comes after hide, because bundles lie in the node's data directory.
func (t *Tree) addApp(spec driver.Spec) error {
	if spec.App == "" {
		return nil
	}
	if err := t.show(spec.App, driver.AppDir, spec.AppWritable); err != nil || spec.AppWritable {
		return err
	}
	app, _ := t.nearest(driver.AppDir)
	dir := "/"
	if spec.InApp(spec.Dir) {
		dir = filepath.Join("/", strings.TrimPrefix(spec.Dir, driver.AppDir))
	}
	for ; ; dir = filepath.Dir(dir) { // from the working directory up
		if err := app.hideSettings(spec.App, dir); err != nil || dir == "/" {
			return err
		}
	}
}

// hideSettings hides tenement.toml and editors' copies of it in one directory of the bundle at t.
func (t *Tree) hideSettings(app, dir string) error {
	name := filepath.Join(dir, driver.SettingsFile)
	if _, err := os.Lstat(filepath.Join(app, name)); err != nil {
		return nil //nolint:nilerr // there is nothing to hide
	}
	app = driver.Resolved(app)
	s := findSecrets([]string{filepath.Join(app, name)})
	for _, real := range s.Files {
		if !driver.Contains(app, real) {
			continue
		}
		if err := t.cover(strings.TrimPrefix(real, app), real); err != nil {
			return err
		}
	}
	t.dropFiles(s)
	return nil
}

// dropFiles takes hidden files out of all mirrors.
func (t *Tree) dropFiles(s secrets) {
	t.walk("/", func(_ string, here *Tree) {
		if here.mirror != "" {
			maps.DeleteFunc(here.below, func(name string, _ *Tree) bool { return s.isFile(filepath.Join(here.mirror, name)) })
		}
	})
}

// Executable is [launch.Executable] for the program of a spec. In a bundle, it does not judge a link or
// an interpreter that only the program's own root can resolve.
func Executable(spec driver.Spec) error {
	if !spec.InApp(spec.Path) {
		return launch.Executable(spec.Path)
	}
	file, ok := spec.AppFile(spec.Path)
	if _, err := os.Readlink(file); !ok || err == nil || spec.InApp(launch.InterpreterOf(file)) {
		return nil
	}
	err := launch.Executable(file)
	if step, ok := errors.AsType[*launch.StepError](err); ok {
		step.What = "execute " + spec.Path
	}
	return err
}

// freezeApp keeps the bundle's mirrors from being refreshed: a bundle never changes.
func (t *Tree) freezeApp(spec driver.Spec) {
	if app, ok := t.nearest(driver.AppDir); ok && spec.App != "" && app.altered() {
		real := driver.Resolved(spec.App)
		app.walk("/", func(_ string, here *Tree) {
			if driver.Contains(real, here.mirror) {
				here.mirror = ""
			}
		})
	}
}
