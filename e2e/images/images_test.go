//go:build linux

package images

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// trial says how an image is used.
type trial struct {
	lines    string      // what its service needs beside the image
	database string      // another image that it calls
	tcp      bool        // it speaks no HTTP
	answers  func(*user) // one request
	save     func(*user) // stores something, if it keeps data
	kept     func(*user) // finds it again
	farewell string      // what it prints on the image's stop signal
}

func page(path, want string) func(*user) { return func(u *user) { u.get(path, want) } }
func talk(turns ...string) func(*user)   { return func(u *user) { u.talk(turns...) } }

// notes is an app that says as whom it runs, and keeps a note.
func notes(lines, greeting string) trial {
	return trial{
		lines: lines, answers: page("/", greeting),
		save: func(u *user) { u.post("/note", "note=remember", "saved") }, kept: page("/note", "remember"),
	}
}

// Packets of MQTT 3.1.1, for the topic "t".
const (
	mqttConnect   = "\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00"
	mqttConnected = "\x20\x02\x00\x00"
	mqttRetain    = "\x33\x0d\x00\x01t\x00\x01remember"
	mqttRetained  = "\x40\x02\x00\x01"
	mqttSubscribe = "\x82\x06\x00\x01\x00\x01t\x00"
)

var trials = map[string]trial{
	"nginx":   {answers: page("/", "Welcome to nginx!"), farewell: "SIGQUIT"},
	"httpd":   {answers: page("/", "It works!"), farewell: "caught SIGWINCH"},
	"caddy":   {answers: page("/", "Caddy works!"), farewell: "SIGTERM"},
	"haproxy": {answers: page("/", "HAProxy answers"), farewell: "Proxy web stopped"},
	"busybox": {answers: page("/", "BusyBox answers")},
	"go":      {answers: page("/", "go as 65532")},
	"node":    notes("", "node as node"),
	"python":  notes("", "python as appuser"),
	"ruby":    notes("", "ruby as rails"),
	"java":    notes("", "java as spring"),
	"writer":  notes("writable_root = true", "writer as root"),
	"supervisord": { // nginx may listen before php-fpm does
		answers:  func(u *user) { until(u.t, func() error { return u.request("/", "", "php by fpm-fcgi") }) },
		farewell: "stopped: nginx",
	},
	"memcached": {tcp: true, answers: talk("set a 0 0 5\r\nhello\r\n", "STORED", "get a\r\n", "hello")},
	"redis": {
		tcp: true, answers: talk("PING\r\n", "+PONG"), farewell: "DB saved on disk",
		save: talk("SET note remember\r\n", "+OK"), kept: talk("GET note\r\n", "remember"),
	},
	"mosquitto": {
		tcp: true, answers: talk(mqttConnect, mqttConnected), farewell: "terminating",
		save: talk(mqttConnect, mqttConnected, mqttRetain, mqttRetained), kept: talk(mqttConnect, mqttConnected, mqttSubscribe, "remember"),
	},
	"postgres": {
		lines: `env = { POSTGRES_PASSWORD = "sesame" }`, tcp: true, farewell: "received fast shutdown request",
		answers: func(u *user) { u.sql(u.psql, "SELECT 6 * 7", "42") },
		save: func(u *user) {
			u.refused(u.psql, "password authentication failed")
			u.sql(u.psql, "CREATE TABLE notes AS SELECT 'remember' AS note", "SELECT 1")
		},
		kept: func(u *user) { u.sql(u.psql, "SELECT note FROM notes", "remember") },
	},
	"mariadb": {
		lines: `env = { MARIADB_ROOT_PASSWORD = "open", MARIADB_DATABASE = "shop", MARIADB_USER = "shop", MARIADB_PASSWORD = "sesame" }`,
		tcp:   true, farewell: "Shutdown complete",
		answers: func(u *user) { u.sql(u.mariadb, "SELECT 6 * 7", "42") },
		save: func(u *user) {
			u.refused(u.mariadb, "Access denied")
			u.sql(u.mariadb, "CREATE TABLE notes AS SELECT 'remember' AS note", "")
		},
		kept: func(u *user) { u.sql(u.mariadb, "SELECT note FROM notes", "remember") },
	},
	"wordpress": {
		lines:    `env = { WORDPRESS_DB_HOST = "mariadb.internal", WORDPRESS_DB_NAME = "shop", WORDPRESS_DB_USER = "shop", WORDPRESS_DB_PASSWORD = "sesame" }`,
		database: "mariadb", answers: page("/wp-admin/install.php?step=1", "Installation"), farewell: "caught SIGWINCH",
		save: func(u *user) {
			u.post("/wp-admin/install.php?step=2",
				"weblog_title=Remember+me&user_name=alice&admin_password=sesame&admin_password2=sesame&admin_email=alice@example.com", "Success!")
		},
		kept: page("/", "<title>Remember me"),
	},
	"gitea": {
		lines: `env = { GITEA__security__INSTALL_LOCK = "true" }`, answers: page("/api/v1/version", `"version"`), farewell: "SIGTERM",
		save: func(u *user) {
			u.post("/user/sign_up", "user_name=alice&email=alice@example.com&password=open-sesame&retype=open-sesame", "")
			alice := *u
			alice.host = "alice:open-sesame@" + u.host
			alice.post("/api/v1/user/repos", `{"name": "remember", "auto_init": true}`, "alice/remember")
		},
		kept: page("/alice/remember/raw/README.md", "# remember"),
	},
	"prometheus": {
		answers: page("/-/healthy", "Healthy"), farewell: "See you next time",
		save: func(u *user) { until(u.t, func() error { u.saved = time.Now(); return u.scraped() }) },
		kept: func(u *user) { until(u.t, u.scraped) },
	},
}

// scraped asks Prometheus whether it had reached itself at the time u.saved.
func (u *user) scraped() error {
	return u.request("/api/v1/query?query=up&time="+u.saved.UTC().Format(time.RFC3339Nano), "", `"1"]`)
}

func TestEveryImageHasATrial(t *testing.T) {
	if tried := slices.Sorted(maps.Keys(trials)); !slices.Equal(tried, Names()) {
		t.Errorf("the trials are %q, the recipes %q", tried, Names())
	}
}

// TestImages takes each image from its registry to a first answer, to sleep, and to an answer again.
func TestImages(t *testing.T) {
	var mu sync.Mutex
	var rows []string
	t.Cleanup(func() {
		slices.Sort(rows)
		t.Logf("\n%-12s %8s %12s %8s %8s %10s\n%s", "image", "pull", "first start", "to sleep", "wake", "memory", strings.Join(rows, "\n"))
	})
	for _, name := range Names() {
		t.Run(name, func(t *testing.T) {
			need(t, name)
			t.Parallel()
			row := trials[name].run(t, name)
			mu.Lock()
			defer mu.Unlock()
			rows = append(rows, row)
		})
	}
}

func (c trial) run(t *testing.T, name string) (row string) {
	toml := service(name, c.lines)
	if c.tcp {
		toml += "listen = " + listenPort + "\n"
	}
	if c.database != "" {
		toml += service(c.database, trials[c.database].lines)
	}
	s, ref := serve(t, "n1", toml), one(name)
	u := s.user(name, ref.ID)
	if c.tcp {
		u.port = listenPort
	}
	pull := timed(func() { s.pulled(name) })
	if c.database != "" {
		s.pulled(c.database)
		s.spawn(one(c.database))
	}
	first := timed(func() { s.spawn(ref); c.answers(u) })
	if c.save != nil {
		c.save(u)
	}
	before := s.await(ref, api.StateRunning).Observed
	size := memory(before.PID)

	// The instances get an idle_timeout only for this step, so that they sleep at no other.
	stop := timed(func() {
		s.reload(strings.ReplaceAll(toml, "\nimage =", "\nidle_timeout = \"100ms\"\nimage ="))
		s.await(ref, api.StateAsleep)
	})
	if stop >= api.DefaultStopTimeout.Std() {
		t.Errorf("it ended after %s, so by SIGKILL", stop)
	}
	until(t, func() error {
		if !strings.Contains(s.logs(name), c.farewell) {
			return fmt.Errorf("it has not printed %q", c.farewell)
		}
		return nil
	})
	if c.database != "" {
		s.await(one(c.database), api.StateAsleep)
	}
	s.reload(toml)

	wake := timed(func() { c.answers(u) })
	if c.kept != nil {
		c.kept(u)
	}
	if after := s.await(ref, api.StateRunning).Observed; after.PID == before.PID || after.Restarts != 0 {
		t.Errorf("got process %d after %d and %d restarts, want a new process and no restart", after.PID, before.PID, after.Restarts)
	}
	return fmt.Sprintf("%-12s %7.2fs %11.2fs %7.2fs %7.3fs %6d MiB", name, pull.Seconds(), first.Seconds(), stop.Seconds(), wake.Seconds(), size>>10)
}

func TestAppWakesItsDatabaseOnAnotherServer(t *testing.T) {
	need(t, "node", "postgres")
	t.Parallel()
	labels := func(role string) string { return fmt.Sprintf("[cluster]\nlabels = { role = %q }\n", role) }
	web := serve(t, "web", labels("web")+
		service("node", `env = { DATABASE_URL = "postgres://postgres:sesame@postgres.internal/postgres" }`, `placement.constraints = ["label.role = web"]`)+
		service("postgres", trials["postgres"].lines, "idle_timeout = 1", `placement.constraints = ["label.role = db"]`))
	serve(t, "db", labels("db"), "--join", web.ip, "--secret-file", web.dataDir+"/.ten/secret")
	for _, name := range []string{"node", "postgres"} {
		web.pulled(name)
		web.spawn(one(name))
	}
	u := web.user("node", "one")
	u.post("/note", "note=remember", "saved")
	if app, db := web.await(one("node"), api.StateRunning), web.await(one("postgres"), api.StateAsleep); app.Node == db.Node {
		t.Fatalf("both are on %s", app.Node)
	}
	t.Logf("the app answers from its sleeping database in %s", timed(func() { u.get("/note", "remember") }))
}
