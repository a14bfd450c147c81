package main

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestBothNamesOfVariables(t *testing.T) {
	w := newWorld(t)
	secure := httptest.NewTLSServer(w.server)
	defer secure.Close()
	ca, file := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), filepath.Join(w.dir, "ca.pem")
	if err := os.WriteFile(file, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	nobody := filepath.Join(w.dir, "nobody.sock")
	for _, env := range []map[string]string{
		{"TEN_SERVER": w.url, "TEN_TOKEN": goodToken},
		{"TEN_ENDPOINTS": nobody + " " + w.url, "TENEMENT_TOKEN": goodToken},
		{"TENEMENT_SERVER": w.url, "TEN_ENDPOINTS": nobody, "TENEMENT_TOKEN": goodToken, "TEN_TOKEN": "wrong"},
		{"TENEMENT_ENDPOINTS": secure.URL, "TEN_TOKEN": goodToken, "TEN_CA": file},
		{"TEN_ENDPOINTS": secure.URL, "TEN_TOKEN": goodToken, "TENEMENT_CA": string(ca)},
	} {
		w.env, env["TEN_DATA_DIR"] = env, w.dir
		if _, stderr, code := w.run(t.Context(), "service", "list"); code != exitOK {
			t.Errorf("%v: exit %d: %s", env, code, stderr)
		}
	}
	a := w.app(nil, nil)
	if dir, err := a.dataDirectory(); dir != w.dir {
		t.Errorf("TEN_DATA_DIR gives %q, %v", dir, err)
	}
	if a.dataDir = w.dir; len(a.serverNames()) > 0 || a.tokenText() != "" {
		t.Error("the provider's variables win over --data-dir")
	}
}

func TestVersionAsksOnce(t *testing.T) {
	var asked atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		refuse(w, api.Errorf(api.CodeUnavailable, "not yet"))
	}))
	defer s.Close()
	if _, stderr, code := newWorld(t).run(t.Context(), "version", "--server", s.URL); code != exitOK || stderr != "" || asked.Load() > 1 {
		t.Errorf("exit %d after %d requests: %s", code, asked.Load(), stderr)
	}
}

func TestTokenGenWithANamedServer(t *testing.T) {
	withSocket := func(t *testing.T, w *world) { w.listen(t, trusting(w.server, new([]string))) }
	for name, tc := range map[string]struct {
		prepare func(*testing.T, *world)
		code    int
	}{
		"before it runs":        {func(t *testing.T, w *world) { w.change(t, "server gone") }, exitOK},
		"the first token":       {withSocket, exitOK},
		"a wrong token":         {func(t *testing.T, w *world) { withSocket(t, w); w.env["TEN_TOKEN"] = "wrong" }, exitDenied},
		"of another directory":  {func(*testing.T, *world) {}, exitDenied},
		"another socket's down": {func(_ *testing.T, w *world) { w.env["TENEMENT_SERVER"] = w.dir + "/x.sock" }, exitUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.hooks.DataDir = func(string) (string, error) { return w.dir, nil }
			delete(w.env, "TENEMENT_TOKEN")
			tc.prepare(t, w)
			_, stderr, code := w.run(t.Context(), "token-gen")
			if _, err := os.Stat(filepath.Join(w.dir, tokenName)); code != tc.code || (err == nil) != (code == exitOK) {
				t.Errorf("exit %d, want %d; api_token: %v\n%s", code, tc.code, err, stderr)
			}
		})
	}
}
