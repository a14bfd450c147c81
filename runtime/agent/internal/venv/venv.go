// Package venv adapts Python's virtual environments to another directory. Their scripts and their
// editable packages name the directory in which they were installed.
package venv

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

const mostBytes = 1 << 20 // of a script

// Rewrite applies change to the text of those files, in every virtual environment below dir. No process
// may be using dir.
func Rewrite(dir string, change func(string) string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("adapt virtual environments: %w", err)
	}
	err = tree.Walk(root, ".", func(e tree.Entry, err error) error {
		if err != nil || !e.Mode().IsRegular() || e.Size() > mostBytes || !namesPaths(root, e.Path) {
			return err
		}
		b, err := e.Dir.ReadFile(e.Name)
		text := change(string(b))
		if err != nil || text == string(b) || strings.Contains(text, "\x00") {
			return err
		}
		return durable.WriteFile(filepath.Join(dir, e.Path), []byte(text), e.Mode().Perm())
	})
	if err = errors.Join(err, root.Close()); err != nil {
		return fmt.Errorf("adapt virtual environments: %w", err)
	}
	return nil
}

// namesPaths reports whether installers write absolute paths into a file.
func namesPaths(root *os.Root, name string) bool {
	switch dir, file := path.Split(name); path.Base(dir) {
	case "bin":
		_, err := fs.Stat(root.FS(), path.Join(dir, "../pyvenv.cfg"))
		return err == nil
	case "site-packages":
		return path.Ext(file) == ".pth" || strings.HasPrefix(file, "__editable__")
	}
	return false
}
