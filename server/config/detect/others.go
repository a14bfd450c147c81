package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	sinatra   = regexp.MustCompile(`require\s+["']sinatra["']`)
	goMain    = regexp.MustCompile(`(?m)^func main\(\)`)
	goModule  = regexp.MustCompile(`(?m)^module\s+"?([\w./~-]+?)(?:/v\d+)?"?\s`)
	javaMain  = regexp.MustCompile(`\bvoid\s+main\s*\(`)
	spring    = regexp.MustCompile(`org\.springframework\.boot`)
	otherJar  = regexp.MustCompile(`/original-|-(plain|sources|javadoc|tests)\.jar$`)
	pgVersion = regexp.MustCompile(`^\d+`)
)

func ruby(p *project) {
	file, _ := p.search(sinatra, "app.rb", "*.rb")
	if file == "" && !p.has("bin/rails") && !p.has("config.ru") {
		return
	}
	words := []string{p.program("ruby")}
	if p.has("Gemfile") {
		words = append(words, "-rbundler/setup")
		if !p.has("Gemfile.lock") {
			p.first("run 'bundle install'")
		}
	}
	switch {
	case p.has("bin/rails"):
		p.is("Rails", words[0], "bin/rails", "server", "-b", "127.0.0.1", "-p", "{port}", "--pid", "/tmp/rails-{port}.pid")
		p.Writable, p.StartupSeconds = []string{"log", "storage", "tmp"}, slowStart
		p.note("Rails runs in development mode until you set env.RAILS_ENV")
	case file != "":
		p.is("Sinatra", append(words, file, "-o", "127.0.0.1", "-p", "{port}")...)
	default:
		p.is("Rack", append(words, "-S", "rackup", "-o", "127.0.0.1", "-p", "{port}")...)
		p.searchBeside(words[0])
	}
}

func php(p *project) {
	files := p.glob("public/index.php", "web/index.php", "*.php", "composer.json")
	if len(files) == 0 {
		return
	}
	root := path.Dir(files[0])
	p.is("PHP", p.program("php"), "-S", "127.0.0.1:{port}", "-t", root)
	p.data("storage", "bootstrap/cache", "database/database.sqlite", "var", path.Join(root, "uploads"))
	if p.has("composer.json") && !p.has("vendor") {
		p.first("run 'composer install'")
	}
	p.note("the command runs PHP's development server")
	if root == "." {
		p.note("visitors can fetch every file here; move the pages to public/ and write -t public")
	}
}

func golang(p *project) {
	m := goModule.FindStringSubmatch(p.read("go.mod") + "\n")
	if m == nil {
		return
	}
	file, _ := p.search(goMain, "main.go", "*.go", "cmd/server/*.go", "cmd/*.go", "cmd/*/*.go")
	if file == "" {
		return
	}
	pkg, binary := ".", path.Base(m[1])
	if dir := path.Dir(file); dir != "." {
		pkg, binary = "./"+dir, path.Base(dir)
	}
	p.portIn(file)
	if strings.HasPrefix(p.read(binary), "\x7fELF") {
		p.is("Go", "./"+binary)
		return
	}
	p.is("Go", p.program("go"), "run", pkg)
	p.StartupSeconds = 5 * slowStart
	p.note("each instance compiles at its first start; to avoid that, run 'go build " + pkg + "' and write command = \"./" + binary + "\"")
}

func java(p *project) {
	p.StartupSeconds = slowStart
	jars := slices.DeleteFunc(p.glob("target/*.jar", "build/libs/*.jar"), otherJar.MatchString)
	if build, _ := p.search(spring, "pom.xml", "build.gradle", "build.gradle.kts"); build != "" {
		if len(jars) == 0 {
			jars = []string{"app.jar"}
			p.first("build the jar, and write its path for app.jar in the command")
		}
		p.is("Spring Boot", p.program("java"), "-jar", jars[0], "--server.address=127.0.0.1", "--server.port={port}")
		return
	}
	if file, _ := p.search(javaMain, "*.java"); file != "" {
		p.is("Java", p.program("java"), file)
		p.portIn(file)
	} else if jars = append(jars, p.glob("*.jar")...); len(jars) > 0 {
		p.is("Java", p.program("java"), "-jar", jars[0])
	}
}

// postgres recognises a folder that initdb has made.
func postgres(p *project) {
	file, m := p.search(pgVersion, "*/PG_VERSION")
	if m == nil {
		return
	}
	// The data need the server of their own version, which Debian and Red Hat keep outside PATH.
	server := cmp.Or(p.find("/usr/lib/postgresql/"+m[0]+"/bin/postgres"), p.find("/usr/pgsql-"+m[0]+"/bin/postgres"))
	if server == "" {
		server = p.program("postgres")
	}
	dir := path.Dir(file)
	p.is("PostgreSQL", server, "-D", dir, "-p", "{port}", "-k", "")
	p.Port, p.Writable, p.StaysAwake, p.StartupSeconds = 5432, []string{dir}, true, slowStart
	if p.has(dir + "/postmaster.pid") {
		p.first("stop the server that runs on " + dir + ": the instance starts from a copy")
	}
	p.note("every program of this machine can reach the port; require passwords in pg_hba.conf")
}
