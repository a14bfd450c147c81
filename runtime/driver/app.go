package driver

import (
	"path/filepath"
	"slices"
	"strings"
)

// AppDir is where a program with a root directory of its own sees its bundle.
const AppDir = "/app"

// SettingsFile declares services, with their secrets. No isolated program sees it in its bundle.
const SettingsFile = "tenement.toml"

// InApp reports whether the program sees a part of its bundle at a path.
func (s *Spec) InApp(path string) bool {
	mounted := func(m Mount) bool { return Contains(m.Target, path) }
	return s.App != "" && Contains(AppDir, path) && !Contains(s.Data, path) && !Contains(s.Socket, path) && !slices.ContainsFunc(s.Mounts, mounted)
}

// OnNode returns where the node has a path of the program's bundle. Any other path stays as it is.
// Links in a bundle may lead anywhere.
func (s *Spec) OnNode(path string) string {
	if !s.InApp(path) {
		return path
	}
	return filepath.Join(s.App, strings.TrimPrefix(path, AppDir))
}

// AppFile is [Spec.OnNode] for a file that is to be read. It reports false if a link leads out of the bundle.
func (s *Spec) AppFile(path string) (string, bool) {
	if !s.InApp(path) {
		return path, true
	}
	real := Resolved(s.OnNode(path))
	return real, Contains(Resolved(s.App), real) || real == s.OnNode(path)
}
