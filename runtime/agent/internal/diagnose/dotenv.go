package diagnose

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// EnvFiles are the files from which frameworks read variables.
var EnvFiles = []string{".env", ".env.local", ".env.production", ".env.production.local", ".flaskenv"}

const mostEnvBytes = 64 << 10

var (
	assignment = pattern(`(?m)^\x{FEFF}?[ \t]*(?:export[ \t]+)?([\w.]+)[ \t]*=[ \t]*(?:"((?:\\.|[^"\\])*)"|'([^']*)'|(.*))`)
	tokenLike  = pattern(`[A-Za-z0-9]{20,}`)
)

// FileSecrets returns the secrets in the [EnvFiles] of a program's directory and repository. It skips
// files that the program may replace: a link could lead to another tenant's.
func FileSecrets(spec *driver.Spec) (values []string) {
	for _, dir := range slices.Compact([]string{spec.Dir, spec.Repository}) {
		for _, name := range EnvFiles {
			file, ok := filepath.Join(spec.Root, dir, name), filepath.IsAbs(dir)
			if spec.InApp(dir) {
				file, ok = spec.AppFile(filepath.Join(dir, name))
			}
			if spec.Image != nil { // its links must not lead to the node's files
				text, _ := driver.ReadIn(spec.Root, filepath.Join(dir, name), mostEnvBytes)
				values = append(values, secretsIn(text)...)
			} else if ok && !spec.Controls(file) {
				values = append(values, secretsIn(readEnv(file))...)
			}
		}
	}
	return values
}

// secretsIn returns the values that are named like a secret or look like a token.
func secretsIn(text string) (values []string) {
	for _, m := range assignment().FindAllStringSubmatch(text, -1) {
		bare, _, _ := strings.Cut(m[4], " #")
		value := strings.NewReplacer(`\n`, "\n", `\"`, `"`, `\\`, `\`).Replace(m[2]) + m[3] + strings.TrimSpace(bare)
		values = append(values, Secrets(map[string]string{m[1]: value}, nil)...)
		values = append(values, tokenLike().FindAllString(value, -1)...)
	}
	return values
}

// readEnv returns the start of a regular file; "" if it can't be read.
func readEnv(name string) string {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // only read
	text, _ := io.ReadAll(io.LimitReader(f, min(info.Size(), mostEnvBytes)))
	return string(text)
}
