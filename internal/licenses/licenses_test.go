package licenses

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write "+FileName+" anew")

// programs are what is passed on, systems where it runs.
var (
	programs = []string{"../../cmd/ten", "../../cmd/terraform-provider-ten"}
	systems  = []string{"linux", "darwin", "windows"}
)

const intro = `tenement is made of its own code, of Go's, and of the modules named below. This file has
the licence of each, equal ones once. The source code of a module is at
https://proxy.golang.org/MODULE/@v/VERSION.zip, an upper-case letter written as ! and the
lower-case one.
`

// TestText: every module that is compiled into a program has its licence in the text, a new
// one too.
func TestText(t *testing.T) {
	want := intro
	for _, l := range collect(t) {
		want += "\n" + strings.Repeat("=", 80) + "\n" + strings.Join(l.of, "\n") + "\n" + strings.Repeat("-", 80) + "\n\n" + l.text + "\n"
	}
	if *update {
		if err := os.WriteFile(FileName, []byte(want), 0o644); err != nil { //nolint:gosec // it is to be read
			t.Fatal(err)
		}
		return
	}
	if Text != want {
		t.Errorf("%s is not that of the present modules: go test ./internal/licenses -update", FileName)
	}
}

// licence is a text and what it is for.
type licence struct {
	text string
	of   []string
}

type listed struct {
	Dir    string
	Module *struct {
		Path, Version, Dir string
		Main               bool
	}
}

// named matches the files with licences, and with what has to stand beside them.
var named = regexp.MustCompile(`(?i)^(un)?(licen[cs]e|copying|copyright|notice|patents)[^/]*$`)

// collect finds the licence of each module, and those of parts of it that have their own.
func collect(t *testing.T) []licence {
	t.Helper()
	found := map[string][]string{} // what a text is for
	add := func(name, path string) {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.TrimSpace(strings.ReplaceAll(string(b), "\r\n", "\n"))
		if !slices.Contains(found[text], name) {
			found[text] = append(found[text], name)
		}
	}
	add(ownName, "../../LICENSE")
	add("the dashboard's libraries", "../../server/dashboard/dist/assets/licenses.txt")
	for _, p := range dependencies(t) {
		name, any := p.Module.Path+" "+p.Module.Version, false
		for dir := p.Dir; len(dir) >= len(p.Module.Dir); dir = filepath.Dir(dir) {
			files, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				if f.Type().IsRegular() && named.MatchString(f.Name()) && !strings.HasSuffix(f.Name(), ".go") {
					add(name, filepath.Join(dir, f.Name()))
					if p.Module.Path == "golang.org/x/sys" { // has the same, which distributions leave out of Go's own directory
						add(goName, filepath.Join(dir, f.Name()))
					}
					any = true
				}
			}
		}
		if !any {
			t.Errorf("module %s has no file with a licence: it may not be passed on", name)
		}
	}
	byName := func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a, b)) }
	var out []licence
	for text, of := range found {
		slices.SortFunc(of, byName)
		out = append(out, licence{text, of})
	}
	slices.SortFunc(out, func(a, b licence) int { return cmp.Or(byName(a.of[0], b.of[0]), strings.Compare(a.text, b.text)) })
	return out
}

const ownName, goName = "tenement", "Go"

// rank puts our own licence first and Go's second.
func rank(name string) int {
	if i := slices.Index([]string{ownName, goName}, name); i >= 0 {
		return i
	}
	return 2
}

// dependencies returns the packages of other modules that are compiled into the programs.
func dependencies(t *testing.T) []listed {
	t.Helper()
	var out []listed
	for _, system := range systems {
		cmd := exec.Command("go", append([]string{"list", "-deps", "-json=Dir,Module"}, programs...)...)
		cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0")
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		b, err := cmd.Output()
		if err != nil {
			t.Fatalf("list packages for %s: %v\n%s", system, err, &stderr)
		}
		for dec := json.NewDecoder(bytes.NewReader(b)); ; {
			var p listed
			if err := dec.Decode(&p); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(fmt.Errorf("read the list of packages for %s: %w", system, err))
			}
			if p.Module != nil && !p.Module.Main {
				out = append(out, p)
			}
		}
	}
	return out
}
