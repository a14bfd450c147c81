package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

// TestMain stands in for `age -d -i - FILE` on machines that lack the command.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "age" {
		os.Exit(m.Run())
	}
	keys := must(age.ParseIdentities(os.Stdin))
	must(io.Copy(os.Stdout, must(age.Decrypt(must(os.Open(os.Args[4])), keys...))))
}

func describe(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	is(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		about, _ := os.Readlink(path)
		if info.Mode().IsRegular() {
			about = fmt.Sprint(chunks.Sum(must(os.ReadFile(path))), info.ModTime())
		}
		all[path[len(dir):]] = info.Mode().String() + about
		return nil
	}), nil)
	return all
}

func TestScriptOfTheManual(t *testing.T) {
	for _, tool := range []string{"python3", "zstd"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("the script needs %s", tool)
		}
	}
	ctx, work, data := t.Context(), t.TempDir(), must(os.OpenRoot(t.TempDir()))
	defer data.Close()
	r, db := create(t, Target{URL: work + "/repo"}), random(chunks.MaxSize+5000)
	is(t, errors.Join(
		data.WriteFile("db", db, 0o640), data.Link("db", "hard"), data.Symlink("no where", "soft"),
		data.Mkdir("a b", 0o750), data.WriteFile("a b/%41\n\r\xffé", []byte("odd"), 0o700), data.WriteFile("empty", nil, 0o600),
		data.WriteFile("sparse", []byte("x"), 0o600), os.Truncate(data.Name()+"/sparse", 100_000),
		os.WriteFile(work+"/key", []byte("\ufeff# mine\r\n "+r.identity.String()+"\r\n"), 0o600), os.Symlink(must(os.Executable()), work+"/age"),
	), nil)
	for i := range 1000 { // the manifest gets several parts
		is(t, data.Symlink(strings.Repeat(" ", 400), fmt.Sprint("a b/", i)), nil)
	}
	l := must(r.Begin(ctx))
	defer l.Release(ctx)
	base := must(replica.Capture(ctx, data, r, replica.CaptureOptions{}))
	db[70_000]++
	is(t, data.WriteFile("db", append(db, 1), 0), nil)
	p := must(replica.Capture(ctx, data, r, replica.CaptureOptions{Base: base}))
	b := must(l.Commit(ctx, &Catalogue{Time: day(1), Instances: []Entry{{Instance: "notes:alice", Picture: p.ID}}}))

	_, script, _ := strings.Cut(string(must(os.ReadFile("../../docs/backup-format.md"))), "```python\n")
	script, _, _ = strings.Cut(script, "```")
	cmd := exec.CommandContext(ctx, "python3", "-c", script, "key", "repo", b.Name(), "notes:alice", "./alice")
	cmd.Dir, cmd.Env = work, append(os.Environ(), "PATH="+os.Getenv("PATH")+":"+work, "GORACE=atexit_sleep_ms=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got, want := describe(t, work+"/alice"), describe(t, data.Name()); !maps.Equal(got, want) {
		maps.DeleteFunc(want, func(name, about string) bool { return got[name] == about })
		t.Errorf("the script restored %d entries, but not %q", len(got), want)
	}
}
