package servertest_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func TestFiguresSurviveARestart(t *testing.T) {
	t.Parallel()
	cfg, ctx := servertest.Config{TOML: "[service.app]\ncommand = \"true\"\n"}, t.Context()
	n := servertest.Start(t, cfg)
	cfg.DataDir, cfg.Machine = n.DataDir, n.Machine
	_, err := n.Client.PutInstance(ctx, &api.Instance{Service: "app", ID: "alice"}, nil)
	noError(t, err)
	n.Wait(ref("alice"), api.StateRunning)
	if status, _, err := n.Get("alice.app.localhost", "/"); status != http.StatusOK {
		t.Fatalf("%d, %v", status, err)
	}
	_, err = n.Client.PushMetric(ctx, api.MetricPush{Name: "last_backup", Value: new(17.0)})
	noError(t, err)
	for range 2 {
		n.Stop()
		n = servertest.Start(t, cfg)
		u, err := n.Client.Usage(ctx)
		noError(t, err)
		s, err := n.Client.Series(ctx, api.SeriesQuery{Service: "app"})
		noError(t, err)
		if a := rowOf(u, "alice"); a.Requests != 1 || a.LastUsed.IsZero() || totalOf(s).Requests != 1 {
			t.Errorf("usage %+v, series %+v", u, s)
		}
		if page := metricsPage(t, n, tokenOf(t, n, api.TokenRequest{Role: api.RoleAdmin})); !strings.Contains(page, "\nlast_backup 17\n") {
			t.Error("the pushed gauge is gone")
		}
	}

	// A file that can't be written or read stops no server.
	noError(t, os.MkdirAll(filepath.Join(n.DataDir, ".ten", "usage", "in the way"), 0o700))
	n.Stop()
	servertest.Start(t, cfg).Want("alice.app.localhost", "/", "app:alice")
}
