package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/server/config"
)

func TestInitWithImages(t *testing.T) {
	const project = "services: {db: {image: postgres, privileged: true, environment: [PASSWORD]}}"
	for _, tt := range []struct {
		file, text     string
		args           []string
		declares, says string
	}{
		{args: []string{"--image", "example.com:5000/acme/shop:1.4"}, declares: "shop", says: "as root"},
		{args: []string{"--image", "me:sesame@example.com/shop"}, says: "--image"},
		{args: []string{"--image", ""}, says: "need a value"},
		{args: []string{"--from", "a.yml", "--name", "a"}, says: "leave out"},
		{file: "Dockerfile", text: "FROM nginx\n", says: "ten init --image NAME"},
		{file: "compose.yaml", text: project, declares: "db", says: "privileged is not carried over"},
	} {
		w := newWorld(t)
		for name, text := range map[string]string{".env": "PASSWORD=sesame", tt.file: tt.text} {
			if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil && name != "" {
				t.Fatal(err)
			}
		}
		file := filepath.Join(w.dir, "tenement.toml")
		stdout, stderr, _ := w.run(t.Context(), append([]string{"init", "--config", file}, tt.args...)...)
		written, _ := os.ReadFile(file)
		if all := stdout + stderr + string(written); !strings.Contains(stdout+stderr, tt.says) || strings.Contains(all, "sesame") {
			t.Errorf("%+v: got %s", tt, all)
		}
		if tt.declares == "" {
			continue
		}
		c, err := config.LoadPushed(w.dir)
		if err != nil || c.Services[0].Name != tt.declares || c.Services[0].Image == "" || len(c.Instances) != 1 {
			t.Fatalf("%+v: %v\n%s", tt, err, written)
		}
		if tt.file == "compose.yaml" {
			ignored, _ := os.ReadFile(filepath.Join(w.dir, ".secrets", ".gitignore"))
			info, err := os.Stat(filepath.Join(w.dir, ".secrets", "db.env"))
			if err != nil || info.Mode() != 0o600 || string(ignored) != "*\n" || c.Services[0].Env["PASSWORD"] != "sesame" {
				t.Errorf("the secrets: %v, %v; ignored: %q", info, err, ignored)
			}
		}
	}
}
