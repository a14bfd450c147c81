package main

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/install"
)

func TestHelpFits80Columns(t *testing.T) {
	w := newWorld(t)
	root := newRoot(w.app(nil, nil))
	root.InitDefaultCompletionCmd()
	for _, cmd := range documented(root) {
		path := cmd.CommandPath()
		out, stderr, code := w.run(t.Context(), append([]string{"help"}, strings.Fields(path)[1:]...)...)
		if code != exitOK {
			t.Errorf("%s: exit %d: %s", path, code, stderr)
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(out, "\t", "        "), "\n") {
			if cells(line) > 80 {
				t.Errorf("%s: %d columns: %s", path, cells(line), line)
			}
		}
		words := func(s string) string { return strings.Join(strings.Fields(s), " ") }
		texts := append(strings.Split(cmd.LocalFlags().FlagUsages(), "\n"), cmp.Or(cmd.Long, cmd.Short), cmd.Example)
		for _, text := range texts {
			if !strings.Contains(words(out), words(text)) {
				t.Errorf("%s: a word of %q is broken or missing:\n%s", path, text, out)
			}
		}
	}
}

func TestPackageFiles(t *testing.T) {
	w := newWorld(t)
	out, stderr, _ := w.run(t.Context(), "package", "files", "2026-01-02")
	var files map[string]string
	if err := json.Unmarshal([]byte(out), &files); err != nil {
		t.Fatal(err, stderr)
	}
	for name, want := range map[string]string{
		"tenement.service":                "\nExecReload=/usr/bin/ten upgrade\n",
		"completions/ten.zsh":             "#compdef ten",
		"man/ten.1":                       `.B ten\-serve(1)`,
		"man/ten-serve.1":                 ".B \\-\\-port int\n",
		"man/ten-exit-codes.1":            ".nf\n    0  it worked\n",
		"man/ten-cluster-snapshot-save.1": ".TH TEN-CLUSTER-SNAPSHOT-SAVE 1 2026-01-02",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q:\n%s", name, want, files[name])
		}
	}
	if got, want := roff(".ten\n'a' \\"), "\\&.ten\n\\(aqa\\(aq \\e\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	// The configuration works as it comes, and with its example switched on.
	first := strings.NewReplacer("/srv/app", w.dir, "python3", "sh", "# acme_email", "# acme_directory = \""+fakeAuthority+"\"\n# acme_email").Replace(files["tenement.toml"])
	for instances, text := range []string{first, regexp.MustCompile(`(?m)^# `).ReplaceAllString(first, "")} {
		file := filepath.Join(w.dir, "tenement.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if cfg, err := w.hooks.Load(config.Options{File: file}); err != nil || len(cfg.Instances) != instances {
			t.Errorf("want %d instances, got %v of\n%s", instances, err, text)
		}
	}
}

// The package and 'ten install' each leave the other's service alone.
func TestPackageBesideInstall(t *testing.T) {
	for program, packaged := range map[string]bool{"/usr/bin/ten": true, install.Program: false} {
		w := newWorld(t)
		m := w.hooks.Machine(t.Context())
		m.Package, m.Unit = true, m.Unit+"ExecStart="+program+" serve\n"
		w.hooks.Machine = func(context.Context) install.Machine { return m }
		for line, want := range map[string]bool{"package stop": packaged, "uninstall": !packaged, "install --domain a.test": !packaged} {
			applied := false
			w.hooks.Apply = func(context.Context, []install.Step) error { applied = true; return nil }
			if _, stderr, _ := w.run(t.Context(), strings.Fields(line)...); applied != want {
				t.Errorf("ten %s with a unit for %s changes the machine: %v\n%s", line, program, applied, stderr)
			}
		}
	}
}
