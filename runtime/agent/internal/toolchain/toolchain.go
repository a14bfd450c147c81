// Package toolchain works out what a shell would run in a directory, without running anything.
package toolchain

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Shell is where programs are looked for.
type Shell struct {
	Dir    string
	Getenv func(string) string
}

// managers keep versions in ROOT/versions, and choose one by NAME_VERSION, a file, or ROOT/version.
var managers = map[string]string{
	"pyenv": ".python-version", "rbenv": ".ruby-version", "nodenv": ".node-version",
	"phpenv": ".php-version", "goenv": ".go-version", "jenv": ".java-version", "plenv": ".perl-version",
}

// Path replaces the shims of version managers in a search path by the directories that they lead to.
// A shim needs its manager and its owner's home directory, which an isolated program does not see.
// Shims of other managers come last, and are returned in unknown as well.
func (s Shell) Path(search []string) (dirs, unknown []string) {
	for _, dir := range search {
		if filepath.Base(dir) != "shims" && !strings.HasSuffix(dir, "/.volta/bin") {
			dirs = append(dirs, dir)
		} else if real, ok := s.behind(filepath.Dir(dir)); ok {
			dirs = append(dirs, real...)
		} else {
			unknown = append(unknown, dir)
		}
	}
	return append(dirs, unknown...), unknown
}

// behind returns the bin directories of the versions that the manager in root has chosen. It reports
// false for an unknown manager, or a version that is not installed.
func (s Shell) behind(root string) (dirs []string, ok bool) {
	name := strings.TrimPrefix(filepath.Base(root), ".")
	if name == "asdf" {
		return s.asdf(root), true
	}
	file, ok := managers[name]
	if !ok {
		return nil, false
	}
	versions := strings.FieldsFunc(s.Getenv(strings.ToUpper(name)+"_VERSION"), func(r rune) bool { return r == ':' })
	for _, f := range append(s.upwards(file), filepath.Join(root, "version")) {
		if len(versions) == 0 {
			versions = slices.Concat(words(read(f))...)
		}
	}
	for _, v := range versions {
		if v == "system" {
			return dirs, true
		}
		dirs = append(dirs, installed(filepath.Join(root, "versions"), strings.TrimPrefix(v, "ruby-"))...)
	}
	return dirs, len(dirs) > 0 || len(versions) == 0
}

func (s Shell) asdf(root string) (dirs []string) {
	chosen := make(map[string]bool)
	for _, f := range append(s.upwards(".tool-versions"), filepath.Join(filepath.Dir(root), ".tool-versions")) {
		for _, line := range words(read(f)) {
			if tool := line[0]; len(line) > 1 && !chosen[tool] && filepath.IsLocal(tool) {
				chosen[tool] = true
				dirs = append(dirs, installed(filepath.Join(root, "installs", tool), line[1])...)
			}
		}
	}
	return dirs
}

// upwards returns the paths of a file in Dir and in each directory above it.
func (s Shell) upwards(file string) (paths []string) {
	for dir := s.Dir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		paths = append(paths, filepath.Join(dir, file))
	}
	return paths
}

// installed returns the bin directory of a version, if there is one. "3.12" means the newest 3.12.N.
func installed(versions, version string) []string {
	if !filepath.IsLocal(version) {
		return nil
	}
	if bin := filepath.Join(versions, version, "bin"); exists(bin) {
		return []string{bin}
	}
	entries, _ := os.ReadDir(versions) // none are installed
	var newest []string
	most := -1
	for _, e := range entries {
		rest, ok := strings.CutPrefix(e.Name(), version+".")
		if n, err := strconv.Atoi(rest); ok && err == nil && n > most {
			most, newest = n, []string{filepath.Join(versions, e.Name(), "bin")}
		}
	}
	return newest
}

// words splits a text into lines of words, without comments and empty lines.
func words(text string) (lines [][]string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if w := strings.Fields(line); len(w) > 0 {
			lines = append(lines, w)
		}
	}
	return lines
}

// read returns the beginning of a regular file; "" for anything else.
func read(name string) string {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // only read
	b, _ := io.ReadAll(io.LimitReader(f, 64<<10))
	return string(b)
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// Repository returns the root of the workspace or Git repository above a directory; "" if there is
// none. A home directory, /etc or /srv is no root, even if somebody keeps it in Git.
func Repository(dir string) string {
	for at := dir; filepath.IsAbs(at) && at != "/"; at = filepath.Dir(at) {
		has := func(name string) bool { return exists(filepath.Join(at, name)) }
		workspace := at != dir && (has("pnpm-workspace.yaml") || has("go.work") || has("uv.lock") ||
			strings.Contains(read(filepath.Join(at, "package.json")), `"workspaces"`))
		switch {
		case !workspace && !has(".git"):
		case at == dir || driver.Personal(at) || slices.Contains([]string{"/etc", "/opt", "/srv", "/var"}, at):
			return ""
		default:
			return at
		}
	}
	return ""
}

// Packages returns where a user has installed packages outside of an interpreter's prefix, and the
// variables by which the program finds them under another HOME.
func Packages(program string, getenv func(string) string) (dirs []string, env map[string]string) {
	env = make(map[string]string)
	for _, name := range []string{"GEM_HOME", "GEM_PATH"} {
		for _, dir := range filepath.SplitList(getenv(name)) {
			if filepath.IsAbs(dir) && exists(filepath.Join(dir, "specifications")) {
				env[name] = getenv(name)
				for _, part := range []string{"bin", "bundler", "extensions", "gems", "specifications"} { // not its credentials
					dirs = append(dirs, filepath.Join(dir, part))
				}
			}
		}
	}
	base := filepath.Join(getenv("HOME"), ".local")
	if filepath.IsAbs(base) && (strings.HasPrefix(filepath.Base(program), "python") || filepath.Dir(program) == base+"/bin") {
		if found, _ := filepath.Glob(base + "/lib/python*/site-packages"); len(found) > 0 {
			dirs, env["PYTHONUSERBASE"] = append(dirs, found...), base
		}
	}
	return dirs, env
}
