package servertest_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// debugArchive returns the files of a debug archive by their paths within its directory.
func debugArchive(t *testing.T, n *servertest.Node) (files map[string]string, silent []string) {
	t.Helper()
	var b bytes.Buffer
	silent = surely(n.Client.Debug(t.Context(), &b))
	files = map[string]string{}
	for in := tar.NewReader(surely(gzip.NewReader(&b))); ; {
		head, err := in.Next()
		if errors.Is(err, io.EOF) {
			return files, silent
		}
		_, name, _ := strings.Cut(surely(head, err).Name, "/")
		files[name] = string(surely(io.ReadAll(in)))
	}
}

// plantedTOML has a secret wherever a file can have one. ECHO stands for a server that repeats them.
const plantedTOML = `
[service.app]
command = "true --password PLANTED-argument"
isolation = "process"
max_restarts = 0
health = "/up?key=PLANTED-query"
env = { PLAIN = "PLANTED-plain", KEY = "PLANTED-secret" }
secret_env = ["KEY"]
[service.app.jobs.dump]
command = "true postgres://u:PLANTED-job@db/x"
schedule = "0 3 1 1 *"
[service.absent]
command = "no-such-program PLANTED-absent"
isolation = "process"
[instances]
app = ["one"]
[traces]
endpoint = "ECHO"
ratio = 1
[alert.hook]
type = "webhook"
url = "ECHO/PLANTED-path?key=PLANTED-key"
allow_private = true
after = 0
`

// plantSecrets does the same through the API.
func plantSecrets(t *testing.T, n *servertest.Node, echo string) {
	t.Helper()
	ctx, c := t.Context(), n.Client
	surely(c.ChangeSettings(ctx, ref("one"), api.SettingsChange{Env: map[string]string{"OWN": "PLANTED-own", "SEALED": "PLANTED-sealed"}, SecretEnv: []string{"SEALED"}}))
	surely(c.PutRoute(ctx, &api.Route{
		Name: "shop", Hosts: []string{"shop.test"}, Backends: []api.Backend{{Service: "app"}},
		Guard: &api.Guard{Users: []api.GuardUser{{Name: "ann", Password: "PLANTED-password"}}},
	}, nil))
	surely(c.PutReceiver(ctx, &api.Receiver{
		Name: "ops", Type: api.ReceiverMail, From: "ten@a.test", To: []string{"ops@a.test"}, AllowPrivate: true, After: new(api.Duration),
		Secrets: api.ReceiverSecrets{URL: "smtp://PLANTED-user@" + nettest.Refusing(t), Password: "PLANTED-smtp"},
	}, nil))
	surely(c.PutACME(ctx, &api.ACME{
		Email: "ops@a.test", Directory: "https://" + nettest.Refusing(t), DNSProvider: "httpreq", SkipCheck: true,
		Secrets: api.ACMESecrets{DNS: map[string]string{"HTTPREQ_ENDPOINT": echo, "HTTPREQ_USERNAME": "u", "HTTPREQ_PASSWORD": "PLANTED-dns"}},
	}, nil))
}

// checkContents checks that the archive still tells what it is for.
func checkContents(t *testing.T, files map[string]string) {
	t.Helper()
	for name, want := range map[string]string{
		"cluster/health.json": "ended with exit code 3", "cluster/history.json": "secret variable SEALED set", "cluster/services.json": `"PLAIN":"[hidden]"`,
		"cluster/instances.json": `"OWN":"[hidden]"`, "cluster/routes.json": "shop.test", "cluster/backup.json": "backups", "cluster/cluster.json": `"version": "test"`,
		"cluster/alerts-receivers.json": `"name":"ops"`,
		"servers/n1/config.json":        `"node_name": "n1"`, "servers/n1/log.jsonl": "instance failed", "servers/n2/log.jsonl": "putRoute",
		"servers/n1/metrics.txt": "tenement_cluster_unwell", "servers/n1/goroutines.txt": "raft", "servers/n1/machine.txt": "MemTotal",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q:\n%.1000s", name, want, files[name])
		}
	}
}

func TestDebugHoldsNoSecret(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20PLANTED-header")
	var traced atomic.Bool
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // refuses, and repeats the secret
		http.Error(w, r.URL.Path+" "+r.Header.Get("Authorization"), http.StatusUnauthorized)
		traced.CompareAndSwap(false, strings.Contains(r.Header.Get("Authorization"), "PLANTED-header"))
	}))
	t.Cleanup(echo.Close)
	ctx, dir := t.Context(), servertest.TempDir(t)
	m := machine(t, func(driver.Spec) fake.Behaviour {
		return fake.Behaviour{Output: "Error: PLANTED-output\n", ExitAfter: time.Millisecond, ExitCode: 3}
	})
	first := servertest.Start(t, servertest.Config{Name: "n1", Machine: m, TOML: strings.ReplaceAll(plantedTOML, "ECHO", echo.URL)})
	if in := first.Wait(ref("one"), api.StateFailed); !strings.Contains(in.Observed.Reason, "PLANTED-output") {
		t.Fatalf("the reason quotes no output: %s", in.Observed.Reason)
	}
	surely(first.HTTP.Do(surely(http.NewRequestWithContext(ctx, http.MethodGet, "http://one.app.localhost/", nil)))).Body.Close()
	second := servertest.Start(t, servertest.Config{Name: "n2", Machine: m, Join: []*servertest.Node{first}})
	c := second.Client
	plantSecrets(t, second, echo.URL)
	awaitAlerts(t, "the collector and both receivers have refused", func() bool {
		return traced.Load() && !slices.ContainsFunc(surely(c.Receivers(ctx)), func(r *api.Receiver) bool { return r.Status.Problem == "" })
	})
	key := surely(backup.NewKey())
	surely(c.PutBackupPlan(ctx, &api.BackupPlan{To: filepath.Join(dir, "backups"), Secrets: api.BackupSecrets{Key: key}}, nil))
	token := surely(c.CreateToken(ctx, api.TokenRequest{}))
	_, sum, _ := api.ParseSecret(token.Secret)
	secrets := []string{
		"PLANTED", "$2a$", key, token.Secret[len(token.Secret)-43:], base64.StdEncoding.EncodeToString(sum[:]),
		surely(c.CreateJoinToken(ctx, api.JoinTokenRequest{})).Text,
		strings.TrimSpace(string(surely(os.ReadFile(filepath.Join(first.DataDir, ".ten", "secret"))))),
	}
	catchUp(t, first, second)

	files, silent := debugArchive(t, second)
	for name, text := range files {
		for _, secret := range secrets {
			if at := strings.Index(text, secret); at >= 0 {
				t.Errorf("%s holds a secret: %s", name, text[max(0, at-200):at+len(secret)])
			}
		}
		if name != "README.txt" && !strings.Contains(files["README.txt"], name) {
			t.Errorf("the README does not list %s", name)
		}
	}
	checkContents(t, files)
	if len(silent) > 0 || strings.Contains(files["README.txt"], "not included") {
		t.Errorf("silent %v, and\n%s", silent, files["README.txt"])
	}

	first.Stop() // the only voter
	files, silent = debugArchive(t, second)
	if !slices.Equal(silent, []string{"n1"}) || !strings.Contains(files["README.txt"], "n1  DID NOT ANSWER") ||
		!strings.Contains(files["cluster/instances.json"], `"one"`) || files["servers/n2/log.jsonl"] == "" {
		t.Errorf("without a leader: silent %v, and\n%s", silent, files["README.txt"])
	}
}
