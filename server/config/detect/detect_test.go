package detect

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/tenement-fleet/tenement/server/config"
)

type files map[string]string

// inX finds every program but deno in /x.
func inX(name string) string {
	if strings.Contains(name, "/") || name == "deno" {
		return ""
	}
	return "/x/" + name
}

func (f files) app() App {
	dir := fstest.MapFS{}
	for name, text := range f {
		dir[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return In(dir, inX)
}

var projects = []struct {
	files   files
	command string
	more    string // a part of the file, or of the first steps
}{
	{files{"README.md": "x"}, "", "# command"},
	{files{"hello.py": "app = Flask(__name__)"}, "/x/python3 -m flask --app hello:app run --port {port}", `writable = ["instance"]`},
	{
		files{"flaskr/__init__.py": "def create_app():\n  app = Flask(__name__)", "requirements.txt": "gunicorn==23", "venv/bin/python": ""},
		"venv/bin/python -m gunicorn --bind 127.0.0.1:{port} 'flaskr:create_app()'", "",
	},
	{files{"src/shop/web.py": "api = FastAPI()", "test_a.py": "app = FastAPI()", "uv.lock": ""}, ".venv/bin/python -m uvicorn shop.web:api --port {port}", `env.PYTHONPATH = "src"`},
	{
		files{"manage.py": "DJANGO_SETTINGS_MODULE", "s/settings.py": "'NAME': BASE_DIR / 'db.sqlite3',", "package.json": `{"scripts":{"start":"vite"}}`},
		"/x/python3 manage.py runserver --noreload 127.0.0.1:{port}", "manage.py migrate",
	},
	{
		files{"manage.py": "DJANGO_SETTINGS_MODULE", "s/settings.py": "MEDIA_ROOT = BASE_DIR / 'files'"},
		"/x/python3 manage.py runserver --noreload 127.0.0.1:{port}", `writable = ["files"]`,
	},
	{files{"app.py": `HTTPServer(("", 8000), H)`}, "/x/python3 app.py", "port = 8000"},
	{files{"package.json": `{"main":"index.js"}`, "app.js": "const port = 3000"}, "/x/node app.js", "port = 3000"},
	{files{"server.js": "const { PORT = 3000 } = process.env"}, "/x/node server.js", "server.js\"\nidle_timeout"},
	{files{"package.json": `{"scripts":{"start":"node ./bin/www"},"dependencies":{"express":"5"}}`}, "/x/node ./bin/www", "npm install"},
	{files{"package.json": `{"scripts":{"start":"tsc && node out"}}`}, "/x/npm start", `env.PATH = "/x:/usr`},
	{files{"package.json": `{"scripts":{"start":"next start"}}`}, "/x/npm start -- -H 127.0.0.1 -p {port}", "npm run build"},
	{
		files{"package.json": `{"workspaces":["./p/*"]}`, "p/lib/package.json": `{"main":"a.js"}`, "p/web/package.json": `{"scripts":{"start":"node s.js"}}`},
		"/x/node s.js", `workdir = "p/web"`,
	},
	{files{"package.json": `{"workspaces":{"packages":["web"]},"scripts":{"start":"npm start -w web"}}`, "web/package.json": "{}"}, "/x/npm start", "npm install"},
	{files{"it's.rb": "require 'sinatra'", "Gemfile": ""}, `/x/ruby -rbundler/setup 'it'\''s.rb' -o 127.0.0.1 -p {port}`, "bundle install"},
	{files{"bin/rails": "", "config.ru": ""}, "/x/ruby bin/rails server -b 127.0.0.1 -p {port} --pid /tmp/rails-{port}.pid", `"storage"`},
	{files{"config.ru": ""}, "/x/ruby -S rackup -o 127.0.0.1 -p {port}", ""},
	{files{"composer.json": "{}", "public/index.php": "", "storage/x": ""}, "/x/php -S 127.0.0.1:{port} -t public", `writable = ["storage"]`},
	{files{"go.mod": "module a/web", "cmd/api/main.go": `func main() { http.ListenAndServe(":8080", nil) }`}, "/x/go run ./cmd/api", "listen on $PORT"},
	{files{"go.mod": "module a/web/v2\n", "main.go": "func main() {}", "web": "\x7fELF"}, "./web", ""},
	{
		files{"build.gradle": "org.springframework.boot", "build/libs/a-plain.jar": "", "build/libs/a.jar": ""},
		"/x/java -jar build/libs/a.jar --server.address=127.0.0.1 --server.port={port}", "",
	},
	{files{"Main.java": "void main() { new InetSocketAddress(8000) }"}, "/x/java Main.java", "port = 8000"},
	{files{"data/PG_VERSION": "15\n"}, "/x/postgres -D data -p {port} -k ''", "port = 5432"},
	{
		files{"Dockerfile": "FROM a\nCMD no\nFROM b\nWORKDIR /app\nEXPOSE 80/tcp\r\nENTRYPOINT [\"/app/run\"]\nCMD [\"-l\", \\\n \"0.0.0.0:80\"]"},
		"./run -l 127.0.0.1:{port}", "",
	},
	{files{"Dockerfile": "EXPOSE 4000\nCMD a && b"}, "/x/sh -c 'a && b'", "port = 4000"},
	{files{"Dockerfile": "CMD deno run a.ts"}, "deno run a.ts", "install deno"},
}

func TestIn(t *testing.T) {
	for _, tt := range projects {
		app := tt.files.app()
		text := string(app.Text())
		if app.Command != tt.command || !strings.Contains(fmt.Sprint(text, app.First), tt.more) || strings.Count(text, "\n") > 13 {
			t.Errorf("%v: got\n%s%q\nwant a short file with %s and %s", tt.files, text, app.First, tt.command, tt.more)
		}
		if _, _, err := config.Parse([]byte(text), "/srv"); err != nil {
			t.Errorf("%v: %v", tt.files, err)
		}
	}
}

func TestMemberOfWorkspace(t *testing.T) {
	for installed, steps := range map[string]int{"node_modules/express/index.js": 0, "README": 1} {
		dir := t.TempDir()
		err := os.CopyFS(dir, fstest.MapFS{
			installed:               {},
			"package.json":          {Data: []byte(`{"workspaces":["apps/*"]}`)},
			"apps/web/package.json": {Data: []byte(`{"scripts":{"start":"node s.js"},"dependencies":{"express":"5"}}`)},
		})
		if app := InDirectory(filepath.Join(dir, "apps/web"), inX); err != nil || len(app.First) != steps {
			t.Errorf("with %s: first %q, %v", installed, app.First, err)
		}
	}
}

func TestWithPath(t *testing.T) {
	dir := t.TempDir()
	shims := filepath.Join(dir, "shims")
	if err := os.Mkdir(shims, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"shims/python3", "python3", "node"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho /my versions/python3\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]string{
		`python3 "a b"`: `'/my versions/python3' "a b"`, "node a": dir + "/node a", "./node a": "./node a", "absent a": "absent a",
	} {
		if got := WithPath(command, InPath(t.Context(), shims+":"+dir, dir)); got != want {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}

// No text in an app's files makes a tenement.toml that does not load, or that has a second service.
func FuzzIn(f *testing.F) {
	f.Add(`CMD ["a\u0000"]`)
	for _, tt := range projects {
		for _, text := range tt.files {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, name := range []string{"Dockerfile", "package.json", "app.py", "app.js", "go.mod"} {
			app := files{name: text, "main.go": "func main() {}"}.app()
			if services, _, err := config.Parse(app.Text(), "/srv"); err != nil || len(services) > 1 {
				t.Errorf("%s: %v\n%s", name, err, app.Text())
			}
		}
	})
}

func TestPythonPrintsAtOnce(t *testing.T) {
	const line = `env.PYTHONUNBUFFERED = "1"`
	for _, tt := range projects {
		if app := tt.files.app(); strings.Contains(string(app.Text()), line) != strings.Contains(app.Command, "python") {
			t.Errorf("%s", app.Text())
		}
	}
	for command, want := range map[string]bool{
		"'/my versions/python3.13' -m a": true, ".venv/bin/celery worker": true, "gunicorn a:b": true, "./app.py": true, "uv run a": true,
		"/srv/python/server": false, "node flask.js": false,
	} {
		if app := (App{Starter: config.Starter{Command: command}}); strings.Contains(string(app.Text()), line) != want {
			t.Errorf("%s", app.Text())
		}
	}
}
