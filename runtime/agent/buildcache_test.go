package agent

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestBuildCacheIsSharedOnlyWithoutIsolation(t *testing.T) {
	cache := t.TempDir()
	a := &Agent{cfg: Config{Getenv: func(name string) string { return map[string]string{"GOCACHE": cache}[name] }}}
	for level, want := range map[api.Isolation]string{api.IsolationProcess: cache, api.IsolationNamespace: ""} {
		spec, err := a.spec(api.Ref{}, &api.Service{Command: "/opt/go/bin/go", Isolation: level}, place{dataDir: t.TempDir()}, "")
		if got := spec.Getenv("GOCACHE"); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", level, got, err, want)
		}
	}
}
