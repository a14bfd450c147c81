package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/install"
)

func TestServePassesItsFlags(t *testing.T) {
	w := newWorld(t)
	var got config.Options
	w.hooks.Serve = func(_ context.Context, o config.Options, _ func(*config.Config)) error { got = o; return nil }
	if _, stderr, code := w.run(t.Context(), "serve"); code != 0 || !reflect.DeepEqual(got, surroundings("")) {
		t.Fatalf("exit %d, %+v: %s", code, got, stderr)
	}
	_, stderr, code := w.run(t.Context(), "serve", "--port", "0", "--domain", "d", "--bind", "::1", "--tls", "--email", "e", "--staging",
		"--config", "c.toml", "--data-dir", "x", "--join", "a:1,b", "--join", "c", "--secret-file", "s", "--token-file", "t",
		"--bootstrap-expect", "3", "--node-name", "n", "--peer-port", "0", "--gossip-port", "2", "--advertise", "h", "--vote=false", "--tls-port", "3", "--tls-name", "a,b")
	want := surroundings("c.toml")
	want.Flags = config.Flags{
		DataDir: "x", Domain: "d", Bind: "::1", Port: number(0), TLS: true, Email: "e", Staging: true,
		TLSPort: number(3), TLSNames: []string{"a", "b"}, Vote: number(false),
		Join: []string{"a:1", "b", "c"}, SecretFile: "s", TokenFile: "t", BootstrapExpect: number(3), NodeName: "n",
		PeerPort: number(0), GossipPort: number(2), Advertise: "h",
	}
	if code != 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("exit %d, got %+v, want %+v: %s", code, got, want, stderr)
	}
	w.hooks.Serve = func(context.Context, config.Options, func(*config.Config)) error {
		return api.FieldErrors{{Field: "tenement.toml:3: service.a.health", Got: "x", Want: "a path"}}
	}
	if _, stderr, code := w.run(t.Context(), "serve"); code != exitUsage || !strings.Contains(stderr, `tenement.toml:3: service.a.health: got "x", want a path`) {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

func TestWithoutHooks(t *testing.T) {
	w := newWorld(t)
	w.hooks = hooks{}
	for _, command := range []string{"serve", "config", "install", "uninstall"} {
		if _, stderr, code := w.run(t.Context(), command); code != exitError || !strings.Contains(stderr, "needs Linux") {
			t.Errorf("%s: exit %d: %s", command, code, stderr)
		}
	}
	if _, stderr, code := w.run(t.Context(), "init", "--config", filepath.Join(w.dir, "tenement.toml")); code != 0 {
		t.Errorf("init: exit %d: %s", code, stderr)
	}
}

func TestInitKeepsWhatIsThere(t *testing.T) {
	w := newWorld(t)
	path := filepath.Join(w.dir, "tenement.toml")
	if _, stderr, code := w.run(t.Context(), "init", "--config", path, "--name", "notes", "--command", "x"); code != 0 {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	before, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(before), "\n[service.notes]\ncommand = \"x\"\n") {
		t.Fatalf("wrote %q, %v", before, err)
	}
	if _, _, code := w.run(t.Context(), "init", "--config", path, "--name", "other"); code != exitError {
		t.Errorf("exit %d, want 1", code)
	}
	if after, _ := os.ReadFile(path); string(after) != string(before) {
		t.Error("overwritten")
	}
}

func TestDoctor(t *testing.T) {
	w := newWorld(t)
	stdout, stderr, code := w.run(t.Context(), "doctor", "--json", "--port", "0")
	var list []api.Capability
	if err := json.Unmarshal([]byte(stdout), &list); err != nil || len(list) == 0 {
		t.Fatalf("exit %d, printed %q %s", code, stdout, stderr)
	}
	fails := false
	for _, c := range list {
		fails = fails || c.Required && !c.OK
		if !c.OK && c.Fix == "" && c.Detail == "" {
			t.Errorf("%s is lacking for no reason", c.Name)
		}
	}
	if (code != 0) != fails {
		t.Errorf("exit %d with %+v", code, list)
	}

	w.hooks.Capabilities = func(context.Context, string) []api.Capability {
		return []api.Capability{
			lacking("sandbox isolation", "install runsc", "no runsc in PATH"),
			needed(lacking("luck", "try again", "none")),
		}
	}
	stdout, _, code = w.run(t.Context(), "doctor", "--port", "0")
	if code != exitError {
		t.Errorf("exit %d, want 1", code)
	}
	for _, want := range []string{"no      sandbox isolation", "needed  luck", "  sandbox isolation: install runsc\n", "would not work here"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("printed %q, want %q in it", stdout, want)
		}
	}
}

func TestDataDirectory(t *testing.T) {
	w := newWorld(t)
	a := w.app(nil, nil)
	if dir, err := a.dataDirectory(); err != nil || dir != w.dir {
		t.Errorf("from the environment: %s, %v", dir, err)
	}
	a.dataDir = "rel"
	if dir, err := a.dataDirectory(); err != nil || !filepath.IsAbs(dir) || filepath.Base(dir) != "rel" {
		t.Errorf("from the flag: %s, %v", dir, err)
	}
	a.dataDir = ""
	delete(w.env, "TENEMENT_DATA_DIR")
	delete(w.env, "TENEMENT_SERVER")
	w.env["TENEMENT_CONFIG"] = "c.toml"
	a.hooks.DataDir = func(config string) (string, error) { return "/from/" + config, nil }
	if dir, err := a.dataDirectory(); err != nil || dir != filepath.FromSlash("/from/c.toml") && filepath.Base(dir) != "c.toml" {
		t.Errorf("from the configuration: %s, %v", dir, err)
	}
	broken := errors.New("line 3: what is this")
	a.hooks.DataDir = func(string) (string, error) { return "", broken }
	if _, err := a.dataDirectory(); !errors.Is(err, broken) {
		t.Errorf("got %v", err)
	}
	// A broken configuration does not keep the client commands from the default server.
	if got := a.endpoints(); len(got) != 1 || got[0] != defaultServer {
		t.Errorf("got %v", got)
	}
}

// TestGuide shows what `ten serve` tells at a terminal.
func TestGuide(t *testing.T) {
	notes := &api.Service{Name: "notes", SpawnOnRequest: true}
	chat := &api.Service{Name: "chat", SpawnOnRequest: true}
	made := &api.Service{Name: "made"}
	for name, c := range map[string]config.Config{
		"nothing": {},
		"one":     {File: "/srv/tenement.toml", Services: []*api.Service{notes}, Instances: []api.Ref{{Service: "notes", ID: "alice"}}},
		"routes": {
			File: "/srv/tenement.toml", Domain: "example.com", Port: 80, DataDir: "/srv/my data",
			Services:  []*api.Service{chat, made, notes},
			Instances: []api.Ref{{Service: "notes", ID: "alice"}, {Service: "notes", ID: "bob"}},
			Routing:   config.Routing{Default: "notes", Subdomain: map[string]string{"www": "notes"}, Path: map[string]string{"talk": "chat"}},
		},
		"https": {
			Domain: "example.com", Port: 80, TLSPort: 443, TLS: config.TLS{Enabled: true},
			Services: []*api.Service{notes}, Instances: []api.Ref{{Service: "notes", ID: "alice"}},
		},
		"address": {Bind: "127.0.0.2", Services: []*api.Service{notes}, Instances: []api.Ref{{Service: "notes", ID: "alice"}}},
		"many":    {Services: []*api.Service{notes}, Instances: slices.Repeat([]api.Ref{{Service: "notes", ID: "n"}}, 100)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			var out bytes.Buffer
			c.Domain, c.Port, c.DataDir = cmp.Or(c.Domain, "localhost"), cmp.Or(c.Port, 8080), cmp.Or(c.DataDir, w.dir)
			program := "ten"
			if name == "routes" {
				program = "bin/ten"
			}
			w.app(&out, &out).guide(&c, program)
			golden(t, filepath.Join("guide", name+".txt"), w.steady(out.String()))
		})
	}
}

// TestCaddyfile shows what `ten caddy` prints: a transcript takes its comments for its own.
func TestCaddyfile(t *testing.T) {
	w := newWorld(t)
	for name, args := range map[string][]string{"on-demand": nil, "cloudflare": {"--dns-provider", "cloudflare"}} {
		stdout, stderr, code := w.run(t.Context(), append([]string{"caddy", "--domain", "example.com"}, args...)...)
		if code != exitOK || stderr != "" {
			t.Errorf("%s: exit %d: %s", name, code, stderr)
		}
		golden(t, filepath.Join("caddy", name+".txt"), stdout)
	}
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs (go test ./cmd/ten -update accepts it), got:\n%s", name, got)
	}
}

func TestWrap(t *testing.T) {
	for _, tc := range []struct {
		width int
		want  string
	}{
		{0, "- one two three four"},
		{12, "- one two\n  three four"},
		{7, "- one\n  two\n  three\n  four"},
		{1, "- one\n  two\n  three\n  four"},
	} {
		if got := wrap("one two  three four", tc.width, "- ", "  "); got != tc.want {
			t.Errorf("width %d: got %q, want %q", tc.width, got, tc.want)
		}
	}
}

func TestShellWord(t *testing.T) {
	for in, want := range map[string]string{"": "''", "a-b/c=d": "a-b/c=d", "it's": `'it'\''s'`, "a b": "'a b'", "{port}": "{port}"} {
		if got := shellWord(in); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
		if words, err := api.SplitWords(shellWord(in)); err != nil || len(words) != 1 || words[0] != in {
			t.Errorf("%q does not come back: %q, %v", in, words, err)
		}
	}
}

// The file that 'ten install --email' writes serves HTTPS, and the same command accepts it afterwards.
func TestInstallWritesTLS(t *testing.T) {
	w := newWorld(t)
	file, env := filepath.Join(w.dir, "installed.toml"), filepath.Join(w.dir, "dns.env")
	w.change(t, "file dns.env HETZNER_API_TOKEN=hunter2")
	w.hooks.Apply = func(_ context.Context, steps []install.Step) error {
		if steps[0].Path != file {
			return nil
		}
		golden(t, "install/tls.toml", w.steady(steps[0].Text))
		return os.WriteFile(file, []byte(steps[0].Text), 0o600)
	}
	for range 2 {
		_, stderr, code := w.run(t.Context(), "install", "--domain", "example.com", "--email", "ops@example.com",
			"--acme-directory", fakeAuthority, "--dns-provider", "hetzner", "--dns-env-file", "dns.env")
		if code != exitOK {
			t.Fatalf("exit %d: %s", code, stderr)
		}
	}
	cfg, err := w.hooks.Load(config.Options{File: file})
	if err != nil || cfg.Port != 80 || cfg.TLSPort != 443 || cfg.TLS.DNSEnvFile != env {
		t.Errorf("got %+v, %v", cfg, err)
	}
	if _, stderr, code := w.run(t.Context(), "install", "--caddy", "--dry-run"); code != exitUsage || !strings.Contains(stderr, "HTTPS itself") {
		t.Errorf("with --caddy: exit %d: %s", code, stderr)
	}
}
