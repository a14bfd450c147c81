package servertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

const (
	rulesFile   = "../../docs/prometheus-rules.yml"
	grafanaFile = "../../docs/grafana.json"
)

// TestReadyMade checks the dashboard and the rules in docs against a server, and with promtool.
func TestReadyMade(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	n := servertest.Start(t, servertest.Config{Machine: exporting(t, &scrapes)})
	putExporting(t, n, "/metrics", 0, "alice", "hangs")
	n.Wait(ref("alice"), api.StateRunning)
	n.Want("alice.app.localhost", "/", "hello")
	page := metricsPage(t, n, tokenOf(t, n, api.TokenRequest{}))

	t.Run("names", func(t *testing.T) {
		known := namesInSource(t)
		for _, m := range regexp.MustCompile(`(?m)^\w+`).FindAllString(page, -1) {
			known[m] = true
		}
		for _, file := range []string{rulesFile, grafanaFile} {
			text, err := os.ReadFile(file)
			noError(t, err)
			used := regexp.MustCompile(`\b(tenement|process|go)_\w+`).FindAllString(string(text), -1)
			if len(used) == 0 {
				t.Errorf("%s names no metric", file)
			}
			for _, name := range used {
				if !known[name] {
					t.Errorf("%s: there is no metric %s", file, name)
				}
			}
		}
	})
	t.Run("promtool", func(t *testing.T) {
		if _, err := exec.LookPath("promtool"); err != nil {
			t.Skip("promtool is not installed: Debian has it in the package prometheus")
		}
		for _, args := range [][]string{{"check", "rules", rulesFile, grafanaAsRules(t)}, {"test", "rules", "testdata/rules_test.yml"}} {
			if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
				t.Errorf("promtool %s: %v\n%s", args, err, out)
			}
		}
		check := exec.CommandContext(t.Context(), "promtool", "check", "metrics")
		check.Stdin = strings.NewReader(page)
		out, err := check.CombinedOutput()
		const style = 3 // the page is valid, but a name such as the original's tenement_request_duration_ms is frowned upon
		if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != style) || strings.Contains(string(out), "tenement_scrape") {
			t.Errorf("promtool check metrics: %v\n%s", err, out)
		}
	})
}

// namesInSource returns the names in the server's source. A server shows some metrics only while it
// has backups, replicas, quotas, certificates or restarts.
func namesInSource(t *testing.T) map[string]bool {
	names, literal := map[string]bool{}, regexp.MustCompile(`"(tenement_\w+)"`)
	for _, dir := range []string{"../../server", "../../runtime"} {
		noError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, m := range literal.FindAllSubmatch(text, -1) {
				names[string(m[1])] = true
			}
			return err
		}))
	}
	return names
}

// grafanaAsRules writes each expression of the dashboard as a rule, and returns the file.
func grafanaAsRules(t *testing.T) string {
	var dashboard struct {
		Panels []struct {
			Title, Type string
			Datasource  struct{ UID string }
			Targets     []struct{ Expr string }
		}
	}
	text, err := os.ReadFile(grafanaFile)
	noError(t, err)
	noError(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$__rate_interval", "1m", "$job", "tenement", "$service", ".*")
	rules := "groups:\n- name: grafana\n  rules:\n"
	for i, p := range dashboard.Panels {
		if p.Type != "row" && (len(p.Targets) == 0 || p.Datasource.UID != "${datasource}") {
			t.Errorf("panel %q: want a query of ${datasource}", p.Title)
		}
		for j, target := range p.Targets {
			expr := variables.Replace(target.Expr)
			if strings.Contains(expr, "$") {
				t.Errorf("panel %q has an unknown variable: %s", p.Title, expr)
			}
			rules += fmt.Sprintf("  - {record: panel_%d_%d, expr: %q}\n", i, j, expr)
		}
	}
	file := filepath.Join(t.TempDir(), "grafana.yml")
	noError(t, os.WriteFile(file, []byte(rules), 0o600))
	return file
}
