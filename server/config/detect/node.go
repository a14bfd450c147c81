package detect

import (
	"encoding/json"
	"path"
	"slices"
	"strings"
)

// packageJSON is the part of package.json that says how the app starts.
type packageJSON struct {
	Main         string            `json:"main"`
	Scripts      map[string]string `json:"scripts"`
	Dependencies map[string]string `json:"dependencies"`
}

func node(p *project) {
	var pkg packageJSON
	if text := p.read("package.json"); text != "" {
		if err := json.Unmarshal([]byte(text), &pkg); err != nil {
			p.first("correct package.json: " + err.Error())
		}
	}
	if len(pkg.Dependencies)+len(p.members()) > 0 && !p.installed && !p.has("node_modules") {
		p.first("run 'npm install'")
	}
	p.data("uploads")
	start := pkg.Scripts["start"]
	words := simpleWords(start)
	switch {
	case len(words) > 1 && words[0] == "next" && words[1] == "start":
		p.next()
	case len(words) > 1 && words[0] == "node" && pkg.Scripts["prestart"] == "":
		// Without npm in between, the app wakes sooner and gets its signals.
		p.is("Node.js", append([]string{p.program("node")}, words[1:]...)...)
		entry := path.Clean(words[len(words)-1])
		p.portIn(entry)
		if pkg.Scripts["build"] != "" && !p.has(entry) && !p.has(entry+".js") {
			p.first("run 'npm run build'")
		}
	case start != "":
		p.npm("Node.js", "start")
	case !p.workspace():
		p.nodeFile(pkg.Main, "server.js", "app.js", "index.js", "server.mjs", "app.mjs", "index.mjs")
	}
}

// nodeFile runs the first of the files that has any text.
func (p *project) nodeFile(files ...string) {
	if i := slices.IndexFunc(files, func(name string) bool { return p.read(name) != "" }); i >= 0 {
		p.is("Node.js", p.program("node"), files[i])
		p.portIn(files[i])
	}
}

func (p *project) next() {
	const program = "node_modules/next/dist/bin/next"
	if p.has(program) {
		p.is("Next.js", p.program("node"), program, "start", "-H", "127.0.0.1", "-p", "{port}")
	} else { // a workspace keeps it further up
		p.npm("Next.js", "start", "--", "-H", "127.0.0.1", "-p", "{port}")
	}
	p.Writable, p.StartupSeconds = append(p.Writable, ".next/cache"), slowStart
	if !p.has(".next/BUILD_ID") {
		p.first("run 'npm run build'")
	}
}

// npm runs the app through npm. Both npm and its scripts look for node in PATH.
func (p *project) npm(kind string, args ...string) {
	interpreter := p.program("node")
	p.is(kind, append([]string{p.beside(interpreter, "npm")}, args...)...)
	p.StartupSeconds = slowStart
	p.searchBeside(interpreter)
}

// beside returns the path of a tool that belongs to an interpreter.
func (p *project) beside(interpreter, tool string) string {
	if found := p.find(path.Join(path.Dir(interpreter), tool)); found != "" {
		return found
	}
	return p.program(tool)
}

// searchBeside puts the directory of an interpreter into the app's PATH, unless every PATH has it.
func (p *project) searchBeside(interpreter string) {
	usual := []string{"/usr/local/bin", "/usr/bin", "/bin"}
	if dir := path.Dir(interpreter); path.IsAbs(dir) && !slices.Contains(usual, dir) {
		p.Env = map[string]string{"PATH": dir + ":" + strings.Join(usual, ":")}
	}
}
