package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPrecedence(t *testing.T) {
	port := 4
	const file = "[settings]\nport = 2\ndata_dir = \"d\"\ndomain = \"file.test\"\n"
	for _, tc := range []struct {
		name   string
		file   string
		env    []string
		flags  Flags
		port   int
		data   string
		domain string
	}{
		{"default", "", nil, Flags{}, 8080, "home/.local/share/tenement", "localhost"},
		{"file", file, nil, Flags{}, 2, "d", "file.test"},
		{
			"variable", file,
			[]string{"TENEMENT_PORT=3", "TENEMENT_DATA_DIR=e", "TENEMENT_DOMAIN=env.test"},
			Flags{},
			3, "e", "env.test",
		},
		{"empty variable", file, []string{"TENEMENT_PORT="}, Flags{}, 2, "d", "file.test"},
		{
			"flag", file,
			[]string{"TENEMENT_PORT=3", "TENEMENT_DATA_DIR=e"},
			Flags{Port: &port, DataDir: "f", Domain: "flag.test"},
			4, "f", "flag.test",
		},
		{"xdg", "", []string{"XDG_DATA_HOME=/xdg"}, Flags{}, 8080, "/xdg/tenement", "localhost"},
		{"relative xdg is ignored", "", []string{"XDG_DATA_HOME=xdg"}, Flags{}, 8080, "home/.local/share/tenement", "localhost"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := write(t, map[string]string{fileName: tc.file})
			o := options(dir, tc.env...)
			o.Flags = tc.flags
			c, err := Load(o)
			if err != nil {
				t.Fatal(err)
			}
			data := tc.data
			if !filepath.IsAbs(data) {
				data = filepath.Join(dir, data)
			}
			if c.Port != tc.port || c.DataDir != data || c.Domain != tc.domain {
				t.Errorf("got %d, %s, %s, want %d, %s, %s", c.Port, c.DataDir, c.Domain, tc.port, data, tc.domain)
			}
			if got, err := DataDir(o); err != nil || got != data {
				t.Errorf("DataDir: got %s, %v, want %s", got, err, data)
			}
		})
	}
}

// Every setting has a variable, which says the same as the file.
func TestEverySettingHasAVariable(t *testing.T) {
	values := map[string]string{
		"data_dir": "/state", "bind": "127.0.0.1", "domain": "env.test", "log_max_size": "5MiB", "store_max_size": "6MiB",
		"tls.enabled": "false", "close_metadata": "true", "private_addresses": "10.213.0.0/16", "metrics_public": "true", "tls.acme_email": "x@y", "tls.domain": "y.test", "tls.staging": "true",
		"join": "10.0.0.1:1,10.0.0.2:2", "secret_file": "/s", "token_file": "/t", "bootstrap_expect": "1", "node_name": "n", "advertise": "h", "vote": "false",
		"region": "r", "zone": "z", "provider": "p", "labels": "a=1,b=2", "memory_overcommit": "5", "cpu_overcommit": "6",
		"tls_names": "a.test,10.0.0.9", "trusted_proxies": "::1,10.0.0.0/8", "proxy_protocol": "false", "fast_lane": "false",
		"tls.acme_ca_file": "/c", "tls.eab_key_file": "/e", "tls.dns_env_file": "/d", "tls.skip_check": "true",
		"history_max_size": "7MiB",

		"access_log": "/l", "access_log_format": "json", "access_log_max_size": "7MiB",
		"tls.resolvers": "::1", "tls.cert_files": "/a,/b", "tls.key_files": "/k",
	}
	shown := map[string]string{"join": `["10.0.0.1:1", "10.0.0.2:2"]`, "labels": "map[a:1 b:2]", "tls_names": `["a.test", "10.0.0.9"]`, "trusted_proxies": `["::1/128", "10.0.0.0/8"]`}
	shown["tls.resolvers"], shown["tls.cert_files"], shown["tls.key_files"] = `["::1"]`, `["/a", "/b"]`, `["/k"]`
	for _, k := range ownKeys {
		text, ok := values[k.name]
		if !ok {
			text = "7777"
			if k.name == "gossip_port" {
				text = "7778"
			}
			if k.name == "tls_port" {
				text = "7779"
			}
		}
		if strings.HasSuffix(k.name, "max_restarts") {
			text = "77"
		}
		c, _ := load(t, "", variable(k.name)+"="+text)
		got := literal(k.get(c))
		if strings.Trim(got, `"`) != text && got != shown[k.name] {
			t.Errorf("%s=%s gives %s", variable(k.name), text, got)
		}
	}
}

// What an editor of Windows has saved says the same.
func TestFromWindows(t *testing.T) {
	text := "\ufeff[settings]\r\nport = 9\r\n[service.app]\r\ncommand = \"app\"\r\n"
	c, _ := load(t, text, "TENEMENT_DOMAIN=example.com\r", "TENEMENT_JOIN=10.0.0.1\r")
	if c.Port != 9 || len(c.Services) != 1 || c.Services[0].Name != "app" || c.Domain != "example.com" || c.Cluster.Join[0] != "10.0.0.1:7947" {
		t.Errorf("got %+v", c)
	}
}

func TestDataDirAlone(t *testing.T) {
	dir := write(t, map[string]string{fileName: "[settings]\ndata_dir = \"/d\"\nport = -1\n[service.a]\ncommand = \"nope\"\n"})
	if got, err := DataDir(options(dir)); got != "/d" || err != nil {
		t.Errorf("got %q, %v: other mistakes must not matter", got, err)
	}
	dir = write(t, map[string]string{fileName: "[settings]\ndata_dir = 5\n"})
	if _, err := DataDir(options(dir)); err == nil || !strings.Contains(err.Error(), "settings.data_dir: got 5") {
		t.Errorf("got %v", err)
	}
	for text, want := range map[string]string{
		"[settings]\ndata_dir = \"/d\"\n[service.a]\ncommand = app\n": "/d", // what was sound when the server read it
		"[settings]\ndata_dir = \"/d\"\n[settings]\n":                 "/d",
		"[services.a]\n[settings]\ndata_dir = \"/d\"\n":               "/d",
		"[service.a]\ncommand = app\n[settings]\ndata_dir = \"/d\"\n": "", // nobody knows
	} {
		dir := write(t, map[string]string{fileName: text})
		if got, err := DataDir(options(dir)); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
	gone := options(t.TempDir())
	gone.File, gone.Root = "gone.toml", true
	if got, err := DataDir(gone); got != "/var/lib/tenement" || err != nil {
		t.Errorf("without the file: got %q, %v", got, err)
	}
	root := options(t.TempDir())
	root.Root = true
	if got, err := DataDir(root); got != "/var/lib/tenement" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestExposed: a file with a secret that all users may read is warned of.
func TestExposed(t *testing.T) {
	dir := write(t, map[string]string{
		fileName: "[cluster]\ntoken_file = \"token\"\n[service.a]\ncommand = \"app\"\nsecret_env = [\"P\"]\n[service.a.env]\nP = \"x\"\n",
		"token":  "x", "bin/app*": "",
	})
	names := []string{filepath.Join(dir, fileName), filepath.Join(dir, "token")}
	for mode, want := range map[os.FileMode]int{0o600: 0, 0o640: 0, 0o644: 2, 0o602: 2} {
		for _, name := range names {
			if err := os.Chmod(name, mode); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Load(options(dir))
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Warnings) != want || want > 0 && !strings.Contains(c.Warnings[0], "chmod 600 "+names[1]) {
			t.Errorf("mode %o: %q", mode, c.Warnings)
		}
	}
}

// TestHost: what a server announces leads to it.
func TestHost(t *testing.T) {
	for _, tc := range []struct{ bind, domain, want string }{
		{"", "localhost", "localhost"},
		{"0.0.0.0", "localhost", "localhost"},
		{"127.0.0.1", "localhost", "localhost"},
		{"::1", "localhost", "localhost"},
		{"127.0.0.2", "localhost", "127.0.0.2"},
		{"10.0.0.5", "localhost", "10.0.0.5"},
		{"10.0.0.5", "example.com", "example.com"},
	} {
		if got := (&Config{Bind: tc.bind, Domain: tc.domain}).Host(); got != tc.want {
			t.Errorf("%s on %q: got %s, want %s", tc.domain, tc.bind, got, tc.want)
		}
	}
}
