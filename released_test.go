package tenement_test

import (
	"archive/zip"
	"bytes"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

const (
	// released is the first version that others depend on. e2e runs its binary.
	released = "9074211c84dc399af2c9c9386d8f7646a94b290c"
	// exceptions lists the incompatible changes that are known, as apidiff words them.
	exceptions = "testdata/incompatible.txt"
)

// TestReleasedPackages fails when a program written against the released packages may no longer compile.
func TestReleasedPackages(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("skipped: the server's packages build on Linux only")
	}
	archive, err := exec.CommandContext(t.Context(), "git", "archive", "--format=zip", "-0", released).Output()
	if err != nil {
		t.Skipf("skipped: git history has no commit %.7s here: %v", released, err)
	}
	zipped, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		t.Fatal(err)
	}
	stale := readExceptions(t)
	for _, c := range apidiff.ModuleChanges(exportedPackages(t, zipped), exportedPackages(t, os.DirFS("."))).Changes {
		change := strings.TrimPrefix(strings.ReplaceAll(c.Message, module, ""), "./")
		if _, known := stale[change]; known {
			stale[change] = false
		} else if !c.Compatible {
			t.Errorf("incompatible with %.7s: %s", released, change)
		}
	}
	for change, isStale := range stale {
		if isStale {
			t.Errorf("%s lists a change that does not exist: %s", exceptions, change)
		}
	}
}

func readExceptions(t *testing.T) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(exceptions)
	if err != nil {
		t.Fatal(err)
	}
	changes := map[string]bool{}
	for group := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(group, "#") {
			t.Errorf("%s: a group does not begin with its reason:\n%s", exceptions, group)
		}
		for line := range strings.SplitSeq(group, "\n") {
			if !strings.HasPrefix(line, "#") {
				changes[line] = true
			}
		}
	}
	return changes
}

// sourceTree is one version of the module. Its declarations are type-checked, and nothing of it is compiled.
type sourceTree struct {
	positions *token.FileSet
	files     map[string][]*ast.File // by import path
	checked   map[string]*types.Package
	libraries types.Importer
}

func exportedPackages(t *testing.T, root fs.FS) *apidiff.Module {
	t.Helper()
	s := &sourceTree{positions: token.NewFileSet(), files: map[string][]*ast.File{}, checked: map[string]*types.Package{}}
	if err := s.parse(root); err != nil {
		t.Fatal(err)
	}
	s.libraries = importer.ForCompiler(s.positions, "gc", s.compiledLibraries(t))
	m := &apidiff.Module{Path: strings.TrimSuffix(module, "/")}
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		if strings.Contains(name+"/", "/internal/") {
			continue
		}
		p, err := s.Import(name)
		if err != nil {
			t.Fatal(err)
		}
		m.Packages = append(m.Packages, p)
	}
	return m
}

// parse reads the files of all packages that can be imported.
func (s *sourceTree) parse(root fs.FS) error {
	target := build.Default
	target.OpenFile = func(name string) (io.ReadCloser, error) { return root.Open(name) }
	return fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && (d.Name() == "testdata" || d.Name()[0] == '.'):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		if built, err := target.MatchFile(path.Split(name)); !built {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(s.positions, name, text, parser.SkipObjectResolution)
		if pkg := module + path.Dir(name); err == nil && f.Name.Name != "main" {
			s.files[pkg] = append(s.files[pkg], f)
		}
		return err
	})
}

// compiledLibraries finds the imports from other modules in the build cache, at the versions of today's go.mod.
func (s *sourceTree) compiledLibraries(t *testing.T) importer.Lookup {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.ImportPath}} {{.Export}}")
	cmd.Stderr = t.Output()
	for _, f := range slices.Concat(slices.Collect(maps.Values(s.files))...) {
		for _, i := range f.Imports {
			if name := strings.Trim(i.Path.Value, `"`); s.files[name] == nil && !slices.Contains(cmd.Args, name) {
				cmd.Args = append(cmd.Args, name)
			}
		}
	}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list libraries: %v", err)
	}
	compiled := map[string]string{}
	for line := range strings.SplitSeq(string(out), "\n") {
		name, file, _ := strings.Cut(line, " ")
		compiled[name] = file
	}
	return func(name string) (io.ReadCloser, error) { return os.Open(compiled[name]) }
}

// Import implements [types.Importer].
func (s *sourceTree) Import(name string) (_ *types.Package, err error) {
	if s.files[name] == nil {
		return s.libraries.Import(name)
	}
	if s.checked[name] == nil {
		cfg := types.Config{Importer: s, IgnoreFuncBodies: true}
		s.checked[name], err = cfg.Check(name, s.positions, s.files[name], nil)
	}
	return s.checked[name], err
}
