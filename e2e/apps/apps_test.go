//go:build linux

package apps

import (
	"net/url"
	"regexp"
	"strings"
)

// venv makes a virtual environment. The frameworks in it are Debian's, so no test needs PyPI.
const venv = "/usr/bin/python3 -m venv --without-pip --system-site-packages .venv\n. .venv/bin/activate\n"

const goApp = `go mod init example/site
cat > main.go <<'END'
package main

import (
	"fmt"
	"log"
	"net/http"
)

func main() {
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "Hello from Go") })
	log.Fatal(http.ListenAndServe(":8080", nil))
}
END
`

// goEdit does what ten init asks for: the port of Go's tutorial is that of ten itself.
const goEdit = `sed -i 's/":8080"/"127.0.0.1:"+os.Getenv("PORT")/; s/"log"/"log"; "os"/' main.go`

var apps = []struct {
	name    string
	quickIf string // make test runs the app if this command succeeds
	make    string // the quick-start, in an empty directory
	edit    string // the one edit after ten init, if any
	check   func(*site)
}{
	{name: "Flask", quickIf: "/usr/bin/python3 -c 'import flask'", check: counts, make: venv + `cat > hello.py <<'END'
import os, sqlite3
from flask import Flask

app = Flask(__name__)
os.makedirs(app.instance_path, exist_ok=True)

@app.route("/")
def count():
    with sqlite3.connect(os.path.join(app.instance_path, "site.sqlite")) as db:
        db.execute("create table if not exists visits (at)")
        return f"visit {db.execute('insert into visits values (0)').lastrowid}"
END`},
	{name: "Django", check: adminLogin, make: venv + `python -m django startproject mysite .
python manage.py migrate
DJANGO_SUPERUSER_PASSWORD=sesame python manage.py createsuperuser --noinput --username admin --email admin@example.com`},
	{name: "FastAPI", check: says(`{"hello":"FastAPI"}`), make: venv + `cat > main.py <<'END'
from fastapi import FastAPI

app = FastAPI()

@app.get("/")
async def root():
    return {"hello": "FastAPI"}
END`},
	// Express's quick-start names its port and ignores PORT. So does the Java app.
	{name: "Express", check: says("Hello from Express"), make: `npm init -y
npm install --no-audit express@5.3.0
cat > app.js <<END
const app = require('express')()
const port = $APP_PORT

app.get('/', (req, res) => res.send('Hello from Express'))
app.listen(port)
END`},
	// The empty template is the one that fetches no fonts while it is built.
	{name: "Next.js", check: says("Hello World"), make: `export NEXT_TELEMETRY_DISABLED=1
npx -y create-next-app@15.5.28 . --js --app --empty --no-tailwind --no-eslint --no-src-dir --no-turbopack --use-npm --disable-git --yes
npm run build`},
	{name: "Sinatra", check: says("Hello from Sinatra"), make: `cat > myapp.rb <<'END'
require 'sinatra'

get('/') { 'Hello from Sinatra' }
END`},
	{name: "PHP", quickIf: "command -v php", check: says("Hello from PHP 2"), make: `echo '<?php echo "Hello from PHP ", 1 + 1;' > index.php`},
	{name: "Java", check: says("Hello from Java"), make: `cat > Main.java <<END
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;

public class Main {
    public static void main(String[] args) throws Exception {
        var server = HttpServer.create(new InetSocketAddress($APP_PORT), 0);
        server.createContext("/", exchange -> {
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write("Hello from Java".getBytes());
            exchange.close();
        });
        server.start();
    }
}
END`},
	{name: "Go", quickIf: "command -v go", check: says("Hello from Go"), make: goApp + "go build", edit: goEdit + " && go build"},
	{name: "Go from source", check: says("Hello from Go"), make: goApp, edit: goEdit},
	// initdb refuses root. The edit is for machines whose own PostgreSQL has the usual port.
	{name: "PostgreSQL", check: keepsRows, edit: `sed -i "s/port = 5432/port = $APP_PORT/" tenement.toml`, make: `mkdir data
as=
if [ "$(id -u)" = 0 ]; then chown nobody data; as="runuser -u nobody --"; fi
$as "$(ls /usr/lib/postgresql/*/bin/initdb | tail -1)" -D data -U postgres --no-sync --locale C`},
}

func says(text string) func(*site) { return func(s *site) { s.visit("/", nil, text) } }

// counts checks that the database outlives a restart, and is not in the app's directory.
func counts(s *site) {
	s.visit("/", nil, "visit 1")
	s.sh("ten restart site:one; test ! -e instance/site.sqlite")
	s.visit("/", nil, "visit 2")
}

// adminLogin logs in, which writes to the database, and is still logged in after a restart.
func adminLogin(s *site) {
	const login, inside = "/admin/login/?next=/admin/", "Site administration"
	token := regexp.MustCompile(`csrfmiddlewaretoken" value="(\w*)`).FindStringSubmatch(s.visit(login, nil, `csrfmiddlewaretoken" value="`))
	s.visit(login, url.Values{"username": {"admin"}, "password": {"sesame"}, "csrfmiddlewaretoken": {token[1]}}, inside)
	s.visit("/static/admin/css/base.css", nil, "body")
	s.sh("ten restart site:one")
	s.visit("/admin/", nil, inside)
}

// keepsRows checks that rows and port outlive a restart. PostgreSQL listens before it is ready.
func keepsRows(s *site) {
	const psql = `export PGHOST=127.0.0.1 PGPORT=$APP_PORT PGUSER=postgres
until pg_isready -q; do [ $? = 1 ]; done
psql -XAtc `
	s.sh(psql + "'create table t as select 6 * 7'; ten restart site:one")
	if got := s.sh(psql + "'table t'"); strings.TrimSpace(got) != "42" {
		s.t.Errorf("the table holds %q, want 42", got)
	}
}
