package driver

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Contains reports whether path is dir or below it. Both are clean; an empty dir contains nothing.
func Contains(dir, path string) bool {
	return dir != "" && (path == dir || dir == "/" || strings.HasPrefix(path, dir+"/"))
}

// Resolved returns a path without links. A path that does not exist stays as it is.
func Resolved(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// Personal reports whether people keep all kinds of things in a directory: it is a home directory,
// lies above one, or is for temporary files. No such directory is shown to a program unasked.
func Personal(dir string) bool {
	if slices.Contains([]string{"/", "/tmp", "/var/tmp", "/root", "/home"}, dir) || filepath.Dir(dir) == "/home" {
		return true
	}
	if home, err := os.UserHomeDir(); err == nil && Contains(Resolved(dir), Resolved(home)) {
		return true
	}
	_, err := os.Lstat(filepath.Join(dir, ".ssh"))
	return err == nil
}

// MountAdvice says how a program gets a path that it does not see.
func MountAdvice(path string) string {
	return fmt.Sprintf("%s exists on the server but not for the program: mounts = [%[1]q] in tenement.toml gives it", path)
}

// Getenv returns a variable of the program's environment.
func (s *Spec) Getenv(name string) string {
	for _, entry := range s.Env {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// Controls reports whether the program may write at a path of the node. Nothing that is found there
// may decide what the program sees.
func (s *Spec) Controls(path string) bool {
	own := []string{s.Data}
	if s.AppWritable {
		own = append(own, s.App)
	}
	for _, m := range s.Mounts {
		if m.Writable {
			own = append(own, m.Source)
		}
	}
	real := filepath.Join(Resolved(filepath.Dir(path)), filepath.Base(path))
	return slices.ContainsFunc(own, func(dir string) bool {
		return dir != "" && (Contains(dir, path) || Contains(Resolved(dir), real))
	})
}
