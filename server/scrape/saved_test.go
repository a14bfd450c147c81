package scrape

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
)

func savingConfig(t *testing.T, log *bytes.Buffer) Config {
	return Config{
		Targets: func() []Target { return nil }, Own: func() []*dto.MetricFamily { return nil }, Now: time.Now,
		File: filepath.Join(t.TempDir(), "pushed"), Logger: slog.New(slog.NewTextHandler(log, nil)),
	}
}

func pushOne(t *testing.T, e *Exporter, m api.MetricPush, tenant string) {
	t.Helper()
	m.Value = new(1.0)
	if _, err := e.Push(&m, tenant); err != nil {
		t.Fatal(err)
	}
}

func TestPushesSurviveACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		cfg := savingConfig(t, &log)
		e := New(cfg)
		go e.Run(t.Context())
		afterCrash := func(wait time.Duration, want string) {
			t.Helper()
			time.Sleep(wait) // false time
			synctest.Wait()
			got := ""
			for _, s := range New(cfg).Sources(t.Context(), api.Ref{}) {
				got += s.Text
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		pushOne(t, e, api.MetricPush{Name: "backup"}, "")
		afterCrash(saveAfter/2, "")
		pushOne(t, e, api.MetricPush{Name: "brief", TTL: api.Duration(time.Minute)}, "")
		afterCrash(saveAfter/2, "backup 1\nbrief 1\n")
		afterCrash(time.Minute, "backup 1\n")
		pushOne(t, e, api.MetricPush{Name: "n", Type: api.MetricCounter}, "")
		e.Page(t.Context())
		afterCrash(0, "backup 1\nn 1\n")

		if err := os.RemoveAll(filepath.Dir(cfg.File)); err != nil {
			t.Fatal(err)
		}
		pushOne(t, e, api.MetricPush{Name: "n", Type: api.MetricCounter}, "")
		afterCrash(time.Hour+time.Second, "")
		if err := os.Mkdir(filepath.Dir(cfg.File), 0o700); err != nil {
			t.Fatal(err)
		}
		afterCrash(saveAfter, "backup 1\nn 2\n")
		if err := os.Truncate(cfg.File, 50); err != nil {
			t.Fatal(err)
		}
		afterCrash(time.Hour, "") // nothing is written without a push
		if strings.Count(log.String(), "not saved") != 1 || !strings.Contains(log.String(), "damaged") {
			t.Errorf("log: %s", &log)
		}
	})
}

func TestTheNextExporterHasTheMostPushes(t *testing.T) {
	cfg := savingConfig(t, new(bytes.Buffer))
	old := New(cfg)
	m := api.MetricPush{Name: strings.Repeat("n", 128), Service: "app", Labels: map[string]string{}}
	for i := range adminPushes + allTenantsPushes {
		m.ID, m.Labels["l"] = "", fmt.Sprintf("%0511d", i)
		if i < allTenantsPushes {
			m.ID = fmt.Sprint("t", i/tenantPushes)
		}
		pushOne(t, old, m, m.ID)
	}
	began := time.Now()
	old.Close()
	saving := time.Since(began)
	m.Value = new(1.0)
	if _, err := old.Push(&m, ""); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("a push that would be lost: %v", err)
	}
	New(cfg).Close() // of a node that has failed to open
	e := New(cfg)
	began = time.Now()
	e.restored()
	t.Logf("saved in %v, read in %v", saving, time.Since(began))
	m.Name = "more"
	if _, err := e.Push(&m, ""); api.CodeOf(err) != api.CodeConflict || len(e.pushes.series) != len(old.pushes.series) || e.pushes.counts["t7"] != tenantPushes {
		t.Errorf("%d series, one more: %v", len(e.pushes.series), err)
	}
}
