package detect

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// ownPath holds the arguments with which an interpreter prints its own path.
var ownPath = map[string][]string{
	"python": {"-I", "-c", "import sys; print(sys.executable)"},
	"ruby":   {"-e", "puts RbConfig.ruby"},
	"node":   {"-p", "process.execPath"},
	"php":    {"-r", "echo PHP_BINARY;"},
}

// InPath returns a Finder that searches a PATH as a shell in dir does. For a shim of pyenv, rbenv,
// asdf or mise it returns the interpreter behind it: a shim chooses by the user's home directory
// and variables, which an instance does not have.
func InPath(ctx context.Context, searchPath, dir string) Finder {
	return func(name string) string {
		if filepath.IsAbs(name) {
			found, _ := exec.LookPath(name) // "" with an error
			return found
		}
		for _, bin := range filepath.SplitList(searchPath) {
			if found, err := exec.LookPath(filepath.Join(bin, name)); err == nil && filepath.IsAbs(bin) {
				return behindShim(ctx, found, dir)
			}
		}
		return ""
	}
}

// behindShim returns the interpreter that a shim runs in dir, else the program itself.
func behindShim(ctx context.Context, program, dir string) string {
	args, known := ownPath[strings.TrimRight(filepath.Base(program), "0123456789.")]
	if !known || filepath.Base(filepath.Dir(program)) != "shims" {
		return program
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	out, err := cmd.Output()
	if found := strings.TrimSpace(string(out)); err == nil && filepath.IsAbs(found) {
		return found
	}
	return program
}
