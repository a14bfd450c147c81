package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

const mirrored = "[registry.'index.docker.io']\nmirrors = ['localhost:5000/hub']\nplain_http = true\n"

func TestRegistries(t *testing.T) {
	dir := t.TempDir()
	read := func(text string) (*Config, error) {
		for name, content := range map[string]string{"tenement.toml": text, "token": "SECRET\r\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return Load(Options{File: filepath.Join(dir, "tenement.toml")})
	}
	c, err := read(mirrored + "username = 'me'\npassword_file = 'token'")
	if err != nil {
		t.Fatal(err)
	}
	text := string(c.Render())
	again, err := read(text)
	if err != nil || strings.Contains(text, "SECRET") {
		t.Fatalf("read what was rendered: %v\n%s", err, text)
	}
	got, err := again.ImageRegistries()
	want := []api.ImageRegistry{{Host: "docker.io", Username: "me", Password: "SECRET", Mirrors: []string{"localhost:5000/hub"}, PlainHTTP: true, Source: api.SourceFile}}
	if err != nil || !reflect.DeepEqual(got, want) || len(again.RegistrySecretFiles()) != 1 {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	for text, want := range map[string]string{
		"[registry.ghcr.io]\nusername = 'me'":                             "host in quotes",
		"[registry.'ghcr.io']\nusername = 'me'":                           "both or neither",
		"[registry.'ghcr.io']\nusername = 'me'\npassword = 'SECRET'":      "password_file",
		"[registry.'ghcr.io']\nusername = 'me'\npassword_file = 'SECRET'": "may be the secret itself",
		"[registry.'ghcr.io']\nmirrors = ['https://a.example']":           "without https://",
		mirrored + "[registry.'docker.io']":                               "a second table",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
