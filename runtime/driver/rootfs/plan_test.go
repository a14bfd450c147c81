//go:build linux && (amd64 || arm64)

package rootfs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// node is the directory of a ten with two instances, and the spec of one of them.
func node(t *testing.T) (dir string, spec driver.Spec) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"data/.ten/secret", "data/app/a/own", "data/app/b/other", "code/app", "share/file"} {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	data := filepath.Join(dir, "data/app/a")
	return dir, driver.Spec{Path: filepath.Join(dir, "code/app"), Dir: data, Data: data, Hidden: []string{filepath.Join(dir, "data")}}
}

// seen returns the path of the node that a program finds at a path; "" if none.
func seen(t *Tree, name string) string {
	source := ""
	for part := range strings.SplitSeq(strings.Trim(name, "/"), "/") {
		var next *Tree
		if t != nil {
			next = t.below[part]
		}
		switch {
		case next != nil && (next.kind == bound || next.kind == existing):
			source = next.source
		case next != nil:
			source = ""
		case source != "":
			source = filepath.Join(source, part)
		}
		t = next
	}
	return source
}

func TestPlan(t *testing.T) {
	dir, spec := node(t)
	if err := os.Symlink(dir, filepath.Join(dir, "share/all")); err != nil {
		t.Fatal(err)
	}
	spec.Mounts = []driver.Mount{
		{Source: dir, Target: "/host", Writable: true}, {Source: filepath.Join(dir, "share/all"), Target: "/link"}, {Source: filepath.Join(dir, "share"), Target: "/usr/no-such/share"},
	}
	root, err := Plan(spec, true)
	if err != nil {
		t.Fatal(err)
	}
	for name, shown := range map[string]bool{
		"/usr/bin": true, "/etc/shadow": false, "/root": false,
		spec.Path: true, spec.Data + "/own": true, dir + "/data/app/b/other": false, dir + "/share": false,
		"/host/share/file": true, "/host/data/app/b/other": false, "/host/data/.ten/secret": false, "/host/data/app/a/own": false,
		"/link/share/file": true, "/link/data/.ten/secret": false, "/usr/no-such/share/file": true,
	} {
		if source := seen(root, name); (source != "") != shown {
			t.Errorf("%s: it sees %q", name, source)
		}
	}
	want := []string{spec.Data, "/dev/shm", "/host", "/tmp", "/var/tmp"}
	slices.Sort(want)
	got, files := root.Writable()
	slices.Sort(got)
	if !slices.Equal(got, want) || len(files) > 0 {
		t.Errorf("writable: %v and %v, want %v", got, files, want)
	}
}

// TestInstalledTogether: what programs find from where they are installed is there, and nothing else
// of the directory above.
func TestInstalledTogether(t *testing.T) {
	dir, spec := node(t)
	for _, name := range []string{"bin/gunicorn", "lib/python3/site.py", "share/zoneinfo/UTC", "ssl/cacert.pem", "ssl/private/key.pem", "conf/security", "pyvenv.cfg", "data/file", ".env"} {
		name = filepath.Join(dir, "opt", name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	spec.Path = filepath.Join(dir, "opt/bin/gunicorn")
	root, err := Plan(spec, true)
	if err != nil {
		t.Fatal(err)
	}
	for name, shown := range map[string]bool{
		"bin/gunicorn": true, "lib/python3/site.py": true, "share/zoneinfo/UTC": true, "ssl/cacert.pem": true, "ssl/private/key.pem": false,
		"conf/security": true, "pyvenv.cfg": true, "data/file": false, ".env": false,
	} {
		if source := seen(root, filepath.Join(dir, "opt", name)); (source != "") != shown {
			t.Errorf("%s: it sees %q", name, source)
		}
	}
}

// BenchmarkPlan is a part of every start.
func BenchmarkPlan(b *testing.B) {
	spec := driver.Spec{Path: "/bin/sh", Dir: b.TempDir()}
	spec.Data = spec.Dir
	for b.Loop() {
		if _, err := Plan(spec, true); err != nil {
			b.Fatal(err)
		}
	}
}

// TestRoom: temporary files do not fill the machine's memory.
func TestRoom(t *testing.T) {
	for _, c := range []struct{ limit, machine, want api.Size }{
		{0, 3 * api.GiB, 256 * api.MiB},
		{0, 64 * api.GiB, api.GiB},
		{0, 96 * api.MiB, 16 * api.MiB},
		{2 * api.GiB, 3 * api.GiB, 2 * api.GiB},
		{api.MiB, 3 * api.GiB, 16 * api.MiB},
	} {
		if got := room(c.limit, c.machine); got != c.want {
			t.Errorf("limited to %s on a machine with %s: %s, want %s", c.limit, c.machine, got, c.want)
		}
	}
}

// TestRefusedMounts: what would show a program more than is its own.
func TestRefusedMounts(t *testing.T) {
	dir, spec := node(t)
	for link, target := range map[string]string{"other": "data/app/b", "code": "share"} {
		if err := os.Symlink(filepath.Join(dir, target), filepath.Join(spec.Data, link)); err != nil {
			t.Fatal(err)
		}
	}
	for want, m := range map[string]driver.Mount{
		"is not for instances to see":     {Source: filepath.Join(dir, "data/app/b"), Target: "/b"},
		"it leads out of the data":        {Source: filepath.Join(spec.Data, "other"), Target: "/b"},
		"is for the program to decide":    {Source: filepath.Join(dir, "share"), Target: filepath.Join(spec.Data, "x")},
		"no-such: no such file or direct": {Source: filepath.Join(dir, "no-such"), Target: "/x"},
	} {
		bad := spec
		bad.Mounts = []driver.Mount{m}
		if _, err := Plan(bad, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %s", m, err, want)
		}
	}
	// A program in its own data directory may put a link in the place of where it is started.
	spec.Path, spec.Dir = filepath.Join(spec.Data, "code/file"), filepath.Join(spec.Data, "code")
	root, err := Plan(spec, true)
	if err != nil {
		t.Fatal(err)
	}
	if source := seen(root, spec.Dir); source != spec.Dir {
		t.Errorf("it sees %q where its own link was", source)
	}
	if source := seen(root, filepath.Join(dir, "share")); source != "" {
		t.Errorf("it sees %q, where its link leads", source)
	}
}

// TestHiddenFile: a file that is hidden is not there, whatever somebody renames over it later.
func TestHiddenFile(t *testing.T) {
	dir, spec := node(t)
	spec.Dir = filepath.Join(dir, "code")
	secret := filepath.Join(spec.Dir, "tenement.toml")
	if err := os.WriteFile(secret, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	spec.Hidden = append(spec.Hidden, secret)
	root, err := Plan(spec, true)
	if err != nil {
		t.Fatal(err)
	}
	here, err := root.at(spec.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if here.mirror != spec.Dir || len(here.below) != 1 || here.below["app"].kind != bound {
		t.Errorf("got %+v, want a directory with the program only", here)
	}
}

// TestOwnScript: a #! line shows its interpreter, unless the program could have written that line.
func TestOwnScript(t *testing.T) {
	dir, spec := node(t)
	tool := filepath.Join(dir, "share/tool")
	for script, shown := range map[string]bool{filepath.Join(dir, "code/run"): true, filepath.Join(spec.Data, "run"): false} {
		for _, name := range []string{tool, script} {
			if err := os.WriteFile(name, []byte("#!"+tool+"\n"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		spec.Path = script
		root, err := Plan(spec, true)
		if err != nil {
			t.Fatal(err)
		}
		if (seen(root, tool) != "") != shown || seen(root, filepath.Join(dir, "share/file")) != "" {
			t.Errorf("%s: want the interpreter shown: %t, and nothing beside it", script, shown)
		}
	}
}

func FuzzShebang(f *testing.F) {
	for _, text := range []string{"#!/bin/sh -e\n", "#! /usr/bin/env -S A=1 node\r\n", "#!\nsh", "\x7fELF"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		line, _, _ := strings.Cut(text, "\n")
		if name := shebang(text); name != "" && (!strings.HasPrefix(line, "#!") || !slices.Contains(strings.Fields(line[2:]), name)) {
			t.Errorf("%q is no word of a #! line", name)
		}
	})
}
