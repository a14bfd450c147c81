package main

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	rt "github.com/tenement-fleet/tenement/internal/registrytest"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func TestImagesFromTheCommandLine(t *testing.T) {
	w := newWorld(t)
	t.Chdir(t.TempDir())
	w.env["TENEMENT_SERVER"] = "unix://" + filepath.Join(servertest.Start(t, servertest.Config{}).DataDir, "ten.sock")
	prints := func(line, want string) {
		t.Helper()
		stdout, stderr, code := w.run(t.Context(), strings.Fields(line)...)
		if code != 0 || !strings.Contains(stdout, want) || strings.Contains(stdout+stderr, "SECRET") {
			t.Fatalf("ten %s: exit %d, want %q:\n%s%s", line, code, want, stdout, stderr)
		}
		t.Logf("ten %s\n%s%s", line, stderr, stdout)
	}
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	r := rt.Start(t, func(w http.ResponseWriter, r *http.Request) bool { return rt.Refuses(w, r, "me", "SECRET") })
	img := rt.Image(t, "linux/"+runtime.GOARCH, v1.Config{Cmd: []string{"/app"}}, rt.Layer(t, rt.Tar(t, rt.File("app", 0o755, "1"))))
	deploy := "deploy shop --image " + r.Push("shop:1", img)
	t.Log(w.says(t, deploy, exitFailed, "'ten registry login "+r.Host+"'"))

	write("config.json", fmt.Sprintf(`{"auths": {"https://%s/v1/": {"auth": %q}}, "credHelpers": {"localhost:1": "test"}}`, r.Host, base64.StdEncoding.EncodeToString([]byte("me:SECRET"))))
	w.says(t, "registry import config.json", exitError, "docker-credential-test")
	write("docker-credential-test", "#!/bin/sh\necho '{\"Username\": \"helped\", \"Secret\": \"SECRET\"}'")
	here, _ := os.Getwd()
	t.Setenv("PATH", here)
	prints("registry import config.json", "helped")
	prints("registry set "+r.Host+" --plain-http", "settings") // and the password stays
	prints(deploy, "is promoted")
	prints(deploy, "is unchanged")
	prints("jobs history", "pull of revision")
	prints("registry logout "+r.Host, "removed")
	prints("registry list", "plain HTTP")
	w.says(t, "registry logout "+r.Host, exitNotFound, "no login")
	w.says(t, "registry login ghcr.io/acme -u me", exitUsage, "without a path")
	prints("registry rm "+r.Host, "removed")

	if err := tarball.WriteToFile("shop.tar", name.MustParseReference("localhost/shop"), img); err != nil {
		t.Fatal(err)
	}
	prints("push shop.tar", "sha256:")
	prints("deploy shop --image shop.tar", "is promoted")
	prints("history shop", "pulled")
	prints("bundles", runtime.GOARCH)
	w.says(t, "deploy shop --image ./typo.tar", exitUsage, "docker save")
	w.says(t, "deploy shop:v2 --image shop.tar", exitUsage, "without a VERSION")
}
