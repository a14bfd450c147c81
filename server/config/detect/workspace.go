package detect

import (
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// InDirectory is [In] for a directory of this machine. It also looks above the directory: a
// workspace of npm installs the dependencies of its members at its root.
func InDirectory(dir string, find Finder) App {
	return recognise(project{files: os.DirFS(dir), find: find, installed: installedAbove(dir)})
}

func installedAbove(dir string) bool {
	dir, err := filepath.Abs(dir)
	for err == nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		if root := (project{files: os.DirFS(dir)}); len(root.members()) > 0 {
			return root.has("node_modules")
		}
	}
	return false
}

// members returns the directories of the workspace that has its root here.
func (p *project) members() (dirs []string) {
	var npm struct{ Workspaces []string }
	var yarn struct{ Workspaces struct{ Packages []string } }
	text := []byte(p.read("package.json"))
	_, _ = json.Unmarshal(text, &npm), json.Unmarshal(text, &yarn) // at most one of the forms fits
	for _, pattern := range slices.Concat(npm.Workspaces, yarn.Workspaces.Packages) {
		for _, file := range p.glob(path.Join(pattern, "package.json")) {
			if dir := path.Dir(file); dir != "." && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// workspace runs the first member that has a start script. The other members are libraries. It
// reports whether it found one.
func (p *project) workspace() bool {
	var apps []string
	for _, dir := range p.members() {
		var pkg packageJSON
		if json.Unmarshal([]byte(p.read(dir+"/package.json")), &pkg) == nil && pkg.Scripts["start"] != "" {
			apps = append(apps, dir)
		}
	}
	if len(apps) == 0 {
		return false
	}
	files, err := fs.Sub(p.files, apps[0])
	if err != nil {
		return false
	}
	member := project{App: App{First: p.First}, files: files, find: p.find, installed: true}
	node(&member)
	p.App = member.App
	p.Workdir = apps[0]
	p.note("the service runs the workspace " + apps[0])
	if len(apps) > 1 {
		p.note("add a service for each of the others: " + strings.Join(apps[1:], ", "))
	}
	return true
}
