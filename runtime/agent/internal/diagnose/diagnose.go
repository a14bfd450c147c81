// Package diagnose finds in a program's output why it failed, and says what to do about it. The output
// is hostile: what this package returns is short, printable and without the service's secrets.
package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

const (
	mostRunes = 240  // of a line in a reason
	mostBytes = 1000 // of a line that is looked at
	mostPaths = 8    // that are looked for on the server
)

// pattern compiles at first use, so that no command of ten pays for it at its start.
func pattern(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

var (
	colour = pattern(`\x1b\[[0-9;]*[A-Za-z]`)
	// noise is a frame of a stack trace, a line of source code, or a wrapper's note that its child failed.
	noise = pattern(`^\s+(at|from|File|raise|throw|except|return|const|code:) |^#\d+ |^Traceback|^npm (error|ERR!)|HaltServer|^exit status|Warning: .*deprecated`)
	// npmCause is an error of npm itself, and no noise.
	npmCause = pattern(`^npm (error|ERR!) .*(can only install|Missing script|404 Not Found|No matching version|unable to resolve|request to .* failed)`)
	// errorLines match lines that name an error, the surest first.
	errorLines = []func() *regexp.Regexp{
		pattern(`^(Caused by: |Exception in thread ".*" )?[\w.$]*(Error|Exception|exceptions\.\w+)( \[\w+\])?(: |$)|^(panic|fatal error): |(Fatal|Parse) error: |\([\w:]*(Error|Errno::\w+|NotFound)\)$|\bFATAL\b`),
		pattern(`^\S+\.go:\d+:\d+: |\berror TS\d+: `),
		pattern(`(?i)\b(error|fatal)\b ?[:\]]|no such file|not found|no module named|permission denied|read-only file|already in use`),
		pattern(`(?i)\b(error|exception|failed|cannot|can't|could not|unable to)\b`),
		npmCause,
	}
	readOnly   = pattern(`(?i)read-only file system|readonly database|unable to open database file`)
	missing    = pattern(`(?i)no such file|not found|NotFound|NoSuchFile|ENOENT|does not exist|nonexistent|(cannot|can't|could not|unable to) (find|open|load|access)`)
	denied     = pattern(`(?i)permission denied|AccessDenied`)
	noCommand  = pattern(`([\w.+-]+)['’]?: (?:(?:command )?not found|No such file)`)
	pathLike   = pattern(`['"‘](/[^'"’]+|[^'"’\s]+)['"’]|([^\s'"‘’:;,=()\[\]]*/[^\s'"‘’:;,()\[\]]+)|@ \w+ - (\S+)`)
	keys       = pattern(`/\.(ssh|gnupg|aws|kube|docker|netrc|git)(/|$)|^/etc(/g?shadow|/ssh|/ssl/private|/sudoers|$)`)
	secretName = pattern(`(?i)key|secret|token|pass|credential`)
	password   = pattern(`(://[^/\s:@]*:)[^\s@]+@`)

	placeholder = pattern(`\{[a-z_]+\}`)
)

// Program is what is known of a program that has printed something.
type Program struct {
	Spec driver.Spec
	// Unseen is that of its [driver.Confiner]; nil if the program sees the whole server.
	Unseen  func(driver.Spec, string) string
	Secrets []string
}

// Secrets returns the values that must not be repeated: of the variables that are declared secret or
// are named like a secret. Longer values come first.
func Secrets(env map[string]string, declared []string) (values []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if slices.Contains(declared, name) || len(env[name]) >= 6 && secretName().MatchString(name) {
			values = append(values, strings.FieldsFunc(env[name], func(r rune) bool { return r == '\n' || r == '\r' })...)
			if text := strings.ReplaceAll(env[name], "{brace}", "{"); text != env[name] { // as the program gets it
				values = append(values, text)
			}
			if parts := placeholder().Split(env[name], -1); len(parts) > 1 { // the program gets other text between them
				values = append(values, slices.DeleteFunc(parts, func(part string) bool { return len(part) < 6 })...)
			}
		}
	}
	slices.SortStableFunc(values, func(a, b string) int { return len(b) - len(a) })
	return values
}

// Explain returns the line that names the error, and advice if isolation is the cause. Either may be
// empty.
func (p Program) Explain(printed []string) (line, advice string) {
	lines := make([]string, len(printed)) // the newest first
	for i, text := range printed {
		lines[len(lines)-1-i] = p.clean(text)
	}
	lines = slices.DeleteFunc(lines, func(l string) bool { return noise().MatchString(l) && !npmCause().MatchString(l) })
	for _, kind := range errorLines {
		if i := slices.IndexFunc(lines, kind().MatchString); i >= 0 {
			line = lines[i]
			break
		}
	}
	if p.Spec.Image != nil {
		advice = p.imageAdvice(lines)
	} else if p.Unseen != nil {
		lines = slices.Insert(lines, 0, line)
		advice = cmp.Or(p.lowPort(lines), p.unseen(lines), p.refused(lines), p.unreadable(lines))
	}
	if p.Spec.AppWritable && p.Spec.Getenv("NODE_ENV") == "production" && missing().MatchString(line) && !npmCause().MatchString(line) {
		advice = "with NODE_ENV=production npm leaves out devDependencies: if the build needs one, use 'npm ci --include=dev'"
	}
	if runes := []rune(strings.TrimSpace(line)); len(runes) > mostRunes {
		line = string(runes[:mostRunes]) + "…"
	}
	return strings.TrimSpace(line), p.clean(advice)
}

// Mask returns a line without colours, and with *** for the secrets and for passwords in URLs.
func (p Program) Mask(text string) string {
	text = colour().ReplaceAllString(text, "")
	for _, secret := range p.Secrets {
		text = strings.ReplaceAll(text, secret, "***")
	}
	return password().ReplaceAllString(text, "$1***@")
}

func (p Program) clean(text string) string {
	text = p.Mask(text)
	text = text[:min(len(text), mostBytes)]
	return strings.TrimRight(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text), " ")
}

// paths returns what looks like a path in the lines of a kind, as absolute paths. Within a line the
// last comes first: the first is often the source file that complains.
func (p Program) paths(lines []string, kind *regexp.Regexp) (all []string) {
	for _, line := range lines {
		if !kind.MatchString(line) {
			continue
		}
		for _, m := range slices.Backward(pathLike().FindAllStringSubmatch(line, mostPaths)) {
			name := cmp.Or(m[1], m[2], m[3])
			if !filepath.IsAbs(name) {
				name = filepath.Join(p.Spec.Dir, name)
			}
			if name = filepath.Clean(name); len(all) < mostPaths && !slices.Contains(all, name) {
				all = append(all, name)
			}
		}
	}
	return all
}

// lowPort says that the program may not listen on its fixed port.
func (p Program) lowPort(lines []string) string {
	port, _ := strconv.Atoi(p.Spec.Getenv("PORT")) // 0 if there is none
	if port == 0 || port >= 1024 || !slices.ContainsFunc(lines, denied().MatchString) {
		return ""
	}
	return fmt.Sprintf("an isolated program may not listen on port %d: choose a port from 1024 on, or remove port and listen on $PORT", port)
}

// unseen names a path that the program has missed and the server has.
func (p Program) unseen(lines []string) string {
	candidates := p.paths(lines, missing())
	if m := noCommand().FindStringSubmatch(lines[0]); m != nil {
		for _, dir := range filepath.SplitList(p.Spec.Getenv("PATH")) {
			candidates = append(candidates, filepath.Join(dir, m[1]))
		}
	}
	for _, name := range candidates {
		if found := p.Unseen(p.Spec, name); found != "" && !keys().MatchString(found) {
			return driver.MountAdvice(found)
		}
	}
	return ""
}

// refused says where a program may write, if it has tried elsewhere.
func (p Program) refused(lines []string) string {
	if !slices.ContainsFunc(lines, readOnly().MatchString) {
		return ""
	}
	for _, name := range p.paths(lines, readOnly()) {
		rel, below := strings.CutPrefix(name, p.Spec.Dir+"/")
		if below && !slices.Contains([]string{".php", ".rb", ".py", ".js"}, filepath.Ext(rel)) {
			if dir := filepath.Dir(rel); dir != "." {
				rel = dir
			}
			return ReadOnly(p.Spec.Writable, []string{rel})
		}
	}
	return ReadOnly(p.Spec.Writable, DataIn(&p.Spec))
}

// ReadOnly says how a program gets to write in the folders named.
func ReadOnly(writable, names []string) string {
	if len(names) == 0 {
		names = []string{"FOLDER"}
	}
	list := strings.ReplaceAll(fmt.Sprintf("%q", slices.Concat(writable, names)), `" "`, `", "`)
	return "the program's folder is read-only: keep its data in {data_dir}, or set writable = " + list + " in tenement.toml"
}

// unreadable names a file of the program's own that its user may not read.
func (p Program) unreadable(lines []string) string {
	for _, name := range p.paths(lines, denied()) {
		if !driver.Contains(driver.Resolved(cmp.Or(p.Spec.Repository, p.Spec.Dir)), driver.Resolved(name)) {
			continue
		}
		if advice := Unreadable(&p.Spec, name); advice != "" {
			return advice
		}
		if !p.Spec.Controls(name) { // the kernel checks permissions before it notices a read-only mount
			return p.refused([]string{"read-only file system: " + name})
		}
	}
	return ""
}

// Unreadable returns the chmod for a file that the program's user may not read; "" for any other.
func Unreadable(spec *driver.Spec, name string) string {
	info, err := os.Stat(name)
	if spec.UID == 0 || spec.InApp(name) || err != nil || info.Mode().Perm()&0o004 != 0 || spec.Controls(name) || hidden(spec, name) {
		return ""
	}
	mode := "o+r"
	if info.IsDir() {
		mode = "-R o+rX"
	}
	return fmt.Sprintf("the program runs as a user of its own and can't read %s (mode %o): chmod %s %s", filepath.Base(name), info.Mode().Perm(), mode, name)
}

func hidden(spec *driver.Spec, name string) bool {
	return slices.ContainsFunc(spec.Hidden, func(h string) bool { return driver.Contains(h, name) })
}

// DataIn returns the entries of the working directory that look like data and are read-only.
func DataIn(spec *driver.Spec) (found []string) {
	workdir, ok := spec.AppFile(spec.Dir)
	if !ok {
		return nil
	}
	dir, err := os.Open(workdir + "/.") // without the dot, a FIFO would be waited for
	if err != nil {
		return nil
	}
	defer dir.Close()                  //nolint:errcheck // only read
	names, _ := dir.Readdirnames(1000) // enough for a guess
	slices.Sort(names)
	for _, name := range names {
		data := slices.Contains([]string{"instance", "media", "storage", "uploads"}, name) ||
			slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, filepath.Ext(name))
		named := slices.ContainsFunc(spec.Writable, func(w string) bool { return driver.Contains(name, w) })
		if at := filepath.Join(spec.Dir, name); data && !named && len(found) < mostPaths && !hidden(spec, at) && !spec.Controls(at) {
			found = append(found, name)
		}
	}
	return found
}
