package main

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// says runs a command line, checks its exit code and a part of its stderr, and returns stderr.
func (w *world) says(t *testing.T, line string, code int, text string) string {
	t.Helper()
	_, stderr, got := w.run(t.Context(), strings.Fields(line)...)
	if got != code || !strings.Contains(stderr, text) {
		t.Errorf("ten %s: exit %d, want %d and %q:\n%s", line, got, code, text, stderr)
	}
	return stderr
}

func TestSlipsNameTheirCure(t *testing.T) {
	w := newWorld(t)
	t.Chdir(w.dir)
	if err := os.WriteFile("tenement.toml", []byte("[service.web]\ncommand = 'web'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	w.says(t, "deploy notes --from .", exitUsage, "declares web, not notes")
	w.says(t, "deploy notes:v2 --from .", exitUsage, "declares web, not notes")
	w.says(t, "deploy .", exitUsage, "'ten deploy --from .'")
	w.says(t, "deploy web --bundle abc", exitNotFound, "only the files change")
	w.says(t, "rollback --to 0", exitUsage, "'ten history'")
	empty := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
		refuse(out, api.Errorf(api.CodeNotFound, "no service"))
	}))
	defer empty.Close()
	w.env["TENEMENT_SERVER"] = empty.URL
	w.says(t, "rollback 17", exitNotFound, "'ten rollback --to 17'")
	w.says(t, "rollout undo", exitNotFound, "'ten rollback'")
	w.says(t, "jobs ls", exitNotFound, "'ten jobs' alone")
	w.says(t, "run web --timeout 5", exitUsage, "give a command")
	if got := progressOf("web", &api.Rollout{State: api.RolloutPaused}); !strings.Contains(got, "'ten rollout web resume'") {
		t.Errorf("a pause: %s", got)
	}
}

// withVersions gives notes a build and two instances with their own bundle: v2 runs, v3 is stopped.
// Each deploy of an instance ends with the given error.
func withVersions(t *testing.T, failure *api.Error) (w *world, digest string) {
	t.Helper()
	w, digest = newWorld(t), api.DigestPrefix+strings.Repeat("a", 64)
	notes := w.server.services[0]
	notes.Build = "make"
	v2 := &api.Instance{Service: "notes", ID: "v2", Desired: api.DesiredRunning, ServiceRevision: 7}
	w.server.instances = append(w.server.instances, v2, &api.Instance{Service: "notes", ID: "v3", Desired: api.DesiredStopped, ServiceRevision: 7})
	s := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/history"):
			answer(out, api.History{Service: notes, Revisions: []api.Revision{{Revision: 7, Status: api.RevisionSingle, Bundle: digest, Instances: 2}}})
		case r.Method == http.MethodGet:
			w.server.ServeHTTP(out, r)
		case strings.HasPrefix(r.URL.Path, "/api/services/"):
			answer(out, notes)
		case failure != nil:
			refuse(out, failure)
		default:
			var req api.InstanceDeploy
			if err := json.NewDecoder(r.Body).Decode(&req); err != nil || req.Bundle != digest || !strings.Contains(r.URL.Path, "v2") {
				t.Errorf("%s: %+v, %v", r.URL, req, err)
			}
			answer(out, v2)
		}
	}))
	t.Cleanup(s.Close)
	w.env["TENEMENT_SERVER"] = s.URL
	return w, digest
}

func TestVariablesReachVersions(t *testing.T) {
	w, _ := withVersions(t, nil)
	w.says(t, "env set notes A=1", exitOK, "notes:v2 has the variables")
	for _, line := range []string{"env set notes A=1", "env ls notes:v3", "rollback notes"} {
		w.says(t, line, exitOK, "'ten deploy notes:v3 --bundle aaaaaaaaaaaa'")
	}
	w, digest := withVersions(t, &api.Error{Code: api.CodeFailed, Message: "the build failed"})
	w.says(t, "env set notes A=1", exitFailed, "notes:v2 does not")
	if got := w.says(t, "deploy notes:v2 --bundle "+digest, exitFailed, "the build failed"); strings.Contains(got, "ten logs") {
		t.Errorf("no log has a build's output: %s", got)
	}
}

func TestEnvFileLeavesPortOut(t *testing.T) {
	var out bytes.Buffer
	a := &app{stdin: strings.NewReader("PORT=3000\nA=1"), stderr: &out}
	if env, err := a.readEnvFile(t.Context(), "-"); err != nil || !maps.Equal(env, map[string]string{"A": "1"}) || out.Len() == 0 {
		t.Errorf("got %q, %v, and the note %q", env, err, &out)
	}
}

func TestCtrlCEndsReadingEnvFile(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	var out bytes.Buffer
	a := newWorld(t).app(&out, &out)
	a.stdin = ctrlC{cancel, t.Context().Done()}
	if code := a.execute(ctx, []string{"env", "set", "notes", "--env-file", "-"}); code != exitInterrupted {
		t.Errorf("exit %d: %s", code, &out)
	}
}

func TestRunWarnsOfUnreadInput(t *testing.T) {
	f, err := os.Open(filepath.Join("testdata", "tenement.toml"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	var out bytes.Buffer
	a := newWorld(t).app(&out, &out)
	a.stdin = f
	if a.execute(t.Context(), []string{"run", "notes", "--", "cat"}); !strings.Contains(out.String(), "gets no input") {
		t.Errorf("got %s", &out)
	}
}

func TestLogsNameAbsentServers(t *testing.T) {
	w := newWorld(t)
	w.server.grow("down")
	w.says(t, "logs notes", exitOK, "server n2 is not up")
}

func TestEnvFileStaysOutThroughLinks(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, err := range []error{os.Mkdir("app", 0o700), os.WriteFile("app/vars", nil, 0o600), os.Symlink("app", "current"), os.Symlink("app/vars", "link")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for file, want := range map[string]string{"app/vars": "/vars", "link": "/vars", "other": "", "": ""} {
		if got := strings.Join(ignoreEnvFile("current", file), ""); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

func TestLastWordsOnStdout(t *testing.T) {
	var out bytes.Buffer
	newWorld(t).app(&out, &out).showLastWords(t.Context(), api.Ref{Service: "notes", ID: "alice"}, noon)
	if !strings.Contains(out.String(), "log: listening") {
		t.Errorf("got %q", &out)
	}
}

func TestLastWordsAreMasked(t *testing.T) {
	for _, level := range []api.Stream{api.Stdout, api.Stderr} {
		var out bytes.Buffer
		w := newWorld(t)
		w.server.entries = []api.LogEntry{{Service: "notes", Instance: "alice", Time: noon, Level: level, Message: "bad key sesame"}}
		if w.app(&out, &out).showLastWords(t.Context(), api.Ref{Service: "notes", ID: "alice"}, noon); out.String() != "log: bad key ***\n" {
			t.Errorf("%s: got %q", level, &out)
		}
	}
}

func TestWordsOfDocker(t *testing.T) {
	w := newWorld(t)
	for _, line := range []string{"pull nginx", "run nginx", "run -d -p 80:80 nginx", "deploy nginx:1.27", "deploy ghcr.io/acme/shop"} {
		w.says(t, line, exitUsage, "'ten deploy NAME --image REF'")
	}
	w.says(t, "deploy nginx:latest", exitNotFound, "'ten deploy NAME --image REF'")
	w.says(t, "exec -it notes -- sh", exitUsage, "notes") // the flags pass, and the name does not
	w.says(t, "service rm", exitUsage, "ten service delete NAME")
}

func TestEnvFileArrivesAsWritten(t *testing.T) {
	a := &app{stdin: strings.NewReader("P=ab{id}#c\n")}
	env, err := a.readEnvFile(t.Context(), "-")
	if got := api.Expand(env["P"], api.Ref{ID: "one"}, "", 0, ""); err != nil || got != "ab{id}#c" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPullThatNoServerCanDo(t *testing.T) {
	able, unable := &api.Member{}, &api.Member{}
	unable.Lacks = map[string]string{api.LacksImages: "images need root"}
	for want, nodes := range map[string][]*api.Member{"pulling": {unable, able}, "need root": {unable}} {
		s := &api.Service{Rollout: &api.Rollout{Phase: api.PhaseBuild, Pulls: true}}
		if explainPullsBy(nodes, []*api.Service{s}); !strings.Contains(rolloutText(s), want) {
			t.Errorf("got %q, want %q", rolloutText(s), want)
		}
	}
}
