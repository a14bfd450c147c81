package toolchain

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t testing.TB, dir string, files map[string]string) string {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPath(t *testing.T) {
	home := write(t, t.TempDir(), map[string]string{
		".pyenv/versions/3.9.2/bin/x": "", ".pyenv/versions/3.9.10/bin/x": "", ".pyenv/version": "3.9.2",
		".rbenv/versions/3.3.0/bin/x": "", "app/.ruby-version": "# ours\nruby-3.3.0\n",
		".asdf/installs/nodejs/22.1.0/bin/x": "", ".asdf/installs/nodejs/20.0.0/bin/x": "",
		"app/.tool-versions": "nodejs 22.1.0\n", ".tool-versions": "nodejs 20.0.0\n",
	})
	for _, c := range []struct{ manager, variable, want string }{
		{".pyenv", "", "/.pyenv/versions/3.9.2/bin /bin"},
		{".pyenv", "3.9", "/.pyenv/versions/3.9.10/bin /bin"},
		{".pyenv", "system", "/bin"},
		{".pyenv", "2.7", "/bin /.pyenv/shims"},
		{".rbenv", "", "/.rbenv/versions/3.3.0/bin /bin"},
		{".asdf", "", "/.asdf/installs/nodejs/22.1.0/bin /bin"},
		{"mise", "", "/bin /mise/shims"},
	} {
		dirs, _ := Shell{home + "/app/web", func(string) string { return c.variable }}.Path([]string{filepath.Join(home, c.manager, "shims"), "/bin"})
		if got := strings.ReplaceAll(strings.Join(dirs, " "), home, ""); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRepository(t *testing.T) {
	dir := write(t, t.TempDir(), map[string]string{
		"git/.git/HEAD": "", "git/own/.git": "", "npm/package.json": `{"workspaces": []}`, "home/.git/HEAD": "", "home/.ssh/id": "",
	})
	for from, want := range map[string]string{"/git/a/b": "/git", "/git": "", "/git/own": "", "/npm/apps/web": "/npm", "/home/app": ""} {
		if got := strings.TrimPrefix(Repository(dir+from), dir); got != want {
			t.Errorf("%s: got %q, want %q", from, got, want)
		}
	}
}

func TestPackages(t *testing.T) {
	home := write(t, t.TempDir(), map[string]string{".gem/specifications/a": "", ".local/lib/python3.12/site-packages/a": ""})
	getenv := func(name string) string { return map[string]string{"HOME": home, "GEM_HOME": home + "/.gem"}[name] }
	dirs, env := Packages("/usr/bin/python3", getenv)
	const want = "/.gem/bin /.gem/bundler /.gem/extensions /.gem/gems /.gem/specifications /.local/lib/python3.12/site-packages"
	if got := strings.ReplaceAll(strings.Join(dirs, " "), home, ""); got != want || env["GEM_HOME"] != home+"/.gem" || env["PYTHONUSERBASE"] != home+"/.local" {
		t.Errorf("got %s and %v", got, env)
	}
}

// FuzzVersionFile: no file of an app leads out of a manager's directory.
func FuzzVersionFile(f *testing.F) {
	for _, text := range []string{"1\n", "../../other", "../../other .", "a ../../../other # b"} {
		f.Add(text)
	}
	home := write(f, f.TempDir(), map[string]string{".pyenv/versions/1/bin/x": "", "other/bin/x": ""})
	f.Fuzz(func(t *testing.T, text string) {
		write(t, home, map[string]string{".python-version": text, ".tool-versions": text})
		for _, root := range []string{home + "/.pyenv/", home + "/.asdf/"} {
			dirs, _ := Shell{home, func(string) string { return "" }}.Path([]string{root + "shims"})
			for _, dir := range dirs {
				if !strings.HasPrefix(dir, root) {
					t.Errorf("%s is outside of %s", dir, root)
				}
			}
		}
	})
}
