package detect

import (
	"maps"
	"regexp"
	"strings"
)

var (
	pythonApp    = regexp.MustCompile(`(?m)^(\w+)(?::\s*\w+)?\s*=\s*(?:\w+\.)?(Flask|FastAPI|Starlette|Quart|Litestar)\(`)
	appFactory   = regexp.MustCompile(`(?ms)^def (create_app|make_app)\(.*?\b(Flask|FastAPI)\(`)
	djangoSQLite = regexp.MustCompile(`["']NAME["']:.*BASE_DIR\s*[/,]\s*["'](\w[\w.-]*)`)
	djangoMedia  = regexp.MustCompile(`(?m)^MEDIA_ROOT\s*=.*BASE_DIR\s*[/,]\s*["'](\w[\w.-]*)/?["']\)*\s*$`)
	// runsPython matches a command with an interpreter, a script, a server or a program of a virtual environment.
	runsPython = regexp.MustCompile(`(^|[\s/'"])(python[\d.]*|pypy3?|gunicorn|uvicorn|hypercorn|daphne|granian|waitress-serve|flask|fastapi|streamlit|(uv|poetry|pipenv) run|[\w.-]+\.py|\.?venv/bin/[\w.-]+)($|[\s'"])`)
	gunicorn   = regexp.MustCompile(`(?m)(^|["'])gunicorn\b`)
)

// pythonFiles are the places of an app's object, the likeliest first.
var pythonFiles = []string{"app.py", "main.py", "wsgi.py", "*.py", "*/main.py", "*/app.py", "*/__init__.py", "src/*/*.py"}

// Text returns the app's tenement.toml. Python holds back what it prints to a pipe, unless it is told not to.
func (a *App) Text() []byte {
	s := a.Starter
	if runsPython.MatchString(s.Command) {
		s.Env = map[string]string{"PYTHONUNBUFFERED": "1"}
		maps.Copy(s.Env, a.Env)
	}
	return s.Text()
}

// python returns the interpreter of the project's own virtual environment, else that of PATH.
func (p *project) python() string {
	for _, venv := range []string{".venv", "venv", "env"} {
		if p.has(venv + "/bin/python") {
			return venv + "/bin/python"
		}
	}
	if p.has("uv.lock") {
		p.first("run 'uv sync'")
		return ".venv/bin/python"
	}
	return p.program("python3")
}

// wsgi runs the app with gunicorn if the project depends on that, else with the framework's own server.
func (p *project) wsgi(kind string, forGunicorn []string, own ...string) {
	if file, _ := p.search(gunicorn, "requirements.txt", "pyproject.toml", "Pipfile"); file != "" && forGunicorn != nil {
		p.is(kind, append([]string{p.python(), "-m", "gunicorn", "--bind", "127.0.0.1:{port}"}, forGunicorn...)...)
		return
	}
	p.is(kind, append([]string{p.python()}, own...)...)
	p.note("the command runs " + kind + "'s development server; use gunicorn for a public site")
}

// module returns the name by which Python imports a file.
func module(file string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(file, ".py"), "/__init__"), "/", ".")
}

func django(p *project) {
	if !strings.Contains(p.read("manage.py"), "DJANGO_SETTINGS_MODULE") {
		return
	}
	var target []string
	if files := p.glob("*/wsgi.py"); len(files) > 0 {
		target = []string{module(files[0])}
	}
	p.wsgi("Django", target, "manage.py", "runserver", "--noreload", "127.0.0.1:{port}")
	p.StartupSeconds = slowStart
	media := "media"
	if _, m := p.search(djangoMedia, "*/settings.py", "*/settings/*.py"); m != nil {
		media = m[1] // a fresh clone lacks it
		p.Writable = append(p.Writable, media)
	} else {
		p.data(media)
	}
	if _, m := p.search(djangoSQLite, "*/settings.py", "*/settings/*.py"); m != nil && m[1] != media {
		p.Writable = append(p.Writable, m[1])
		if !p.has(m[1]) {
			p.first("run 'python3 manage.py migrate': instances start from a copy of " + m[1])
		}
	}
}

func pythonFramework(p *project) {
	file, m := p.search(pythonApp, pythonFiles...)
	factory := m == nil
	if factory {
		if file, m = p.search(appFactory, pythonFiles...); m == nil {
			return
		}
	}
	kind := m[2]
	below, inSrc := strings.CutPrefix(file, "src/")
	if inSrc && !p.has("src/__init__.py") {
		file, p.Env = below, map[string]string{"PYTHONPATH": "src"}
	}
	target := module(file) + ":" + m[1]
	p.data("uploads")
	if kind == "Flask" {
		if factory {
			target += "()"
		}
		p.wsgi(kind, []string{target}, "-m", "flask", "--app", target, "run", "--port", "{port}")
		p.Writable = append(p.Writable, "instance")
		return
	}
	words := []string{p.python(), "-m", "uvicorn", target, "--port", "{port}"}
	if factory {
		words = append(words, "--factory")
	}
	p.is(kind, words...)
}

func pythonScript(p *project) {
	if files := p.glob("app.py", "main.py", "server.py"); len(files) > 0 {
		p.is("Python", p.python(), files[0])
		p.portIn(files[0])
		p.data("uploads")
	}
}
