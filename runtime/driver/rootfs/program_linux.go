//go:build amd64 || arm64

package rootfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// besideBin is what programs look for beside the bin directory that they are installed in: libraries,
// time zones (conda), certificates and settings of OpenSSL (conda), the settings of a Java machine,
// and the mark of a virtual environment of Python. The rest may be keys, and stays hidden.
var besideBin = []string{"lib*", "share", "ssl/cacert.pem", "ssl/cert.pem", "ssl/certs", "ssl/openssl.cnf", "conf", "pyvenv.cfg"}

// installations lists what else belongs to a prefix, by a path that marks its kind.
var installations = []struct {
	mark  string
	parts []string
}{
	{"pkg/tool", []string{"pkg", "src", "go.env", "VERSION"}},
	{"bin/java", []string{"release", "jre", "jmods"}},
	{"bin/php", []string{"etc/php*", "etc/conf.d"}},
	{"bin/mvn", []string{"boot"}},
	{"specifications", []string{"specifications", "gems", "extensions"}},
	{"Cellar", []string{"Cellar", "opt"}},
}

// interpreters are the programs that a script or a package manager starts by name.
var interpreters = []string{"python3", "python", "uv", "node", "bun", "deno", "ruby", "php", "java", "perl", "go"}

// needs collects the paths of the node that a program is made of.
type needs struct {
	spec   *driver.Spec
	search []string // its PATH
	seen   map[string]bool
	paths  []string
	links  []string // to be shown as links
}

// addProgram shows, to read, what a service can't do without: the directory that it is started in
// and its repository, its program, and the interpreters of its PATH with their prefixes.
func (t *Tree) addProgram(spec driver.Spec) error {
	if err := t.offer(spec, spec.Dir); err != nil {
		return err
	}
	if err := t.addRepository(spec); err != nil {
		return err
	}
	n := needs{spec: &spec, search: filepath.SplitList(spec.Getenv("PATH")), seen: make(map[string]bool)}
	n.program(spec.Path, true)
	if spec.Beside != "" {
		n.program(spec.Beside, true)
	}
	for _, name := range interpreters {
		n.named(name)
	}
	for _, p := range append(n.paths, spec.Libraries...) {
		if err := t.offer(spec, p); err != nil {
			return err
		}
	}
	for _, p := range n.links {
		if target, err := os.Readlink(p); err == nil {
			t.offerLink(p, target)
		}
	}
	if _, err := os.Stat(phpSessions); err == nil {
		t.offerLink(phpSessions, "/tmp")
	}
	return nil
}

// phpSessions is where Debian's PHP keeps sessions. Each program has its own, among its temporary files.
const phpSessions = "/var/lib/php/sessions"

// offer shows a path to read, unless it is seen already or is the program's to decide.
func (t *Tree) offer(spec driver.Spec, p string) error {
	if p == "/" || p == "/tmp" || spec.InApp(p) || t.shows(p) || t.behindLink(p) || driver.Contains(spec.Data, p) || strays(spec, p) {
		return nil
	}
	if err := t.show(p, p, false); err != nil && !errors.Is(err, fs.ErrNotExist) { // the start says it better
		return err
	}
	return nil
}

// offerLink puts a link at a place where there is nothing.
func (t *Tree) offerLink(p, target string) {
	if t.shows(p) {
		return
	}
	if here, err := t.at(p); err == nil && here.kind == directory && len(here.below) == 0 {
		*here = Tree{kind: linked, source: target}
	}
}

// addRepository shows the repository around the working directory. Its .git stays hidden: that has
// credentials, and every tenement.toml that was committed.
func (t *Tree) addRepository(spec driver.Spec) error {
	if spec.Repository == "" || t.shows(spec.Repository) {
		return nil
	}
	if err := t.offer(spec, spec.Repository); err != nil {
		return err
	}
	git := filepath.Join(spec.Repository, ".git")
	if !exists(git) {
		return nil
	}
	here, err := t.at(git)
	if err == nil && (here.kind == existing || here.entry) {
		*here = Tree{kind: hiding, file: here.file}
	}
	return err
}

// named adds the program that PATH has under a name.
func (n *needs) named(name string) {
	for _, dir := range n.search {
		if p := filepath.Join(dir, name); filepath.IsAbs(dir) && executable(p) {
			n.program(p, false)
			return
		}
	}
}

// program adds a program, what its links lead to and what runs it. The service's command brings its
// whole directory. Another program does so only from the bin directory of an installation.
func (n *needs) program(p string, command bool) {
	if n.seen[p] {
		return
	}
	n.seen[p] = true
	if n.spec.InApp(p) { // a bundle chooses nothing of the node but a program in PATH
		if file, ok := n.spec.AppFile(p); ok {
			if name := shebang(head(file)); name != "" {
				n.named(filepath.Base(name))
			}
		}
		return
	}
	dir, system := filepath.Dir(p), isSystem(p)
	if (command || !system) && n.spec.Controls(p) { // its links and its text are not followed
		if p == n.spec.Path && !n.directory(dir, true) {
			n.paths = append(n.paths, p)
		}
		return
	}
	target, err := os.Readlink(p)
	isLink := err == nil
	switch {
	case system || n.directory(dir, command):
	case isLink:
		n.links = append(n.links, p)
	default:
		n.paths = append(n.paths, p)
	}
	switch real := driver.Resolved(dir); {
	case real != dir:
		n.program(filepath.Join(real, filepath.Base(p)), command)
	case !isLink && (command || !system):
		n.interpreter(p)
	}
	if isLink && !filepath.IsAbs(target) {
		target = filepath.Join(dir, target)
	}
	if isLink && executable(target) {
		n.program(filepath.Clean(target), command)
	}
	if prefix := filepath.Dir(dir); command && !system && filepath.Base(prefix) == ".local" {
		n.paths = append(n.paths, filepath.Join(prefix, "share", filepath.Base(p)))
	}
}

// directory adds the directory of a program with what belongs to it, and reports whether it has.
func (n *needs) directory(dir string, command bool) bool {
	if n.seen[dir] {
		return true
	}
	prefix, bin := filepath.Dir(dir), filepath.Base(dir) == "bin"
	personal := bin && (driver.Personal(prefix) || filepath.Base(prefix) == ".local") // ~/.local/share has key rings
	if !command && (!bin || personal) || driver.Personal(dir) {
		return false
	}
	n.seen[dir] = true
	n.paths = append(n.paths, dir)
	switch {
	case personal:
		n.beside(prefix, []string{"lib", "lib64", "libexec", "pyvenv.cfg"})
	case bin:
		n.beside(prefix, besideBin)
		for _, kind := range installations {
			if exists(filepath.Join(prefix, kind.mark)) {
				n.beside(prefix, kind.parts)
			}
		}
		n.basePython(filepath.Join(prefix, "pyvenv.cfg"))
	}
	return true
}

func (n *needs) beside(prefix string, patterns []string) {
	for _, pattern := range patterns {
		found, _ := filepath.Glob(filepath.Join(prefix, pattern)) // the pattern is right, or it finds nothing
		n.paths = append(n.paths, found...)
	}
}

// basePython adds the Python that a virtual environment was made from: it has the standard library.
func (n *needs) basePython(settings string) {
	for line := range strings.Lines(head(settings)) {
		key, value, _ := strings.Cut(line, "=")
		p := filepath.Join(strings.TrimSpace(value), "python3")
		if strings.TrimSpace(key) == "home" && filepath.IsAbs(p) && executable(p) && !n.spec.Controls(settings) {
			n.program(p, false)
		}
	}
}

// interpreter adds what the #! line of a script names.
func (n *needs) interpreter(script string) {
	switch name := shebang(head(script)); {
	case filepath.IsAbs(name) && executable(name):
		n.program(filepath.Clean(name), false)
	case name != "" && !strings.Contains(name, "/"):
		n.named(name)
	}
}

// shebang returns the program that runs a script: a path, or the name that env looks for.
func shebang(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	line, ok := strings.CutPrefix(line, "#!")
	if !ok {
		return ""
	}
	for i, word := range strings.Fields(line) {
		if i == 0 && filepath.Base(word) != "env" || i > 0 && word[0] != '-' && !strings.Contains(word, "=") {
			return word
		}
	}
	return ""
}

// head returns the beginning of a file; "" if it can't be read.
func head(name string) string {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // only read
	b, _ := io.ReadAll(io.LimitReader(f, 1024))
	return string(b)
}

func exists(p string) bool {
	_, err := os.Stat(p)
	return err == nil
}

func executable(p string) bool {
	info, err := os.Stat(p)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// isSystem reports whether every program sees a path.
func isSystem(p string) bool {
	return driver.Contains("/etc/alternatives", p) || slices.ContainsFunc(systemPaths, func(dir string) bool { return driver.Contains(dir, p) })
}

// Unseen implements [driver.Confiner].
func Unseen(spec driver.Spec, path string) string {
	real, err := filepath.EvalSymlinks(path)
	if err != nil || !filepath.IsAbs(path) || spec.Root != "" || spec.InApp(path) || spec.Controls(path) || driver.Personal(real) {
		return ""
	}
	for _, dir := range append([]string{"/proc", "/sys", "/dev"}, spec.Hidden...) {
		if driver.Contains(driver.Resolved(dir), real) {
			return ""
		}
	}
	t, err := Plan(spec, true)
	if err != nil {
		return ""
	}
	if t.behindLink(path) || t.shows(path) && t.leadsAway(path) {
		path = real
	}
	if _, planned := t.nearest(path); planned || t.shows(path) {
		return ""
	}
	return path
}
