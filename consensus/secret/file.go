package secret

import (
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// maxFile bounds what is read of a file that should hold one or two secrets.
const maxFile = 4096

// Load reads a keyring: one secret a line, the primary first. It refuses a file that other users can
// read, because they may know the secrets.
func Load(path string) (*Keyring, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("load secret: %w", err)
	}
	defer func() { _ = f.Close() }() // was only read
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("load secret: %w", err)
	}
	if err := checkFile(path, info); err != nil {
		return nil, fmt.Errorf("load secret: %w", err)
	}
	b := make([]byte, info.Size())
	n, err := f.ReadAt(b, 0)
	if n < len(b) {
		return nil, fmt.Errorf("load secret: %w", err)
	}
	var secrets []Secret
	for i, line := range strings.Split(string(b), "\n") {
		line = typed.Text(line)
		if line == "" {
			continue
		}
		s, err := Parse(line)
		if err != nil {
			return nil, fmt.Errorf("load secret: %s line %d: %w", path, i+1, err)
		}
		secrets = append(secrets, s)
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("load secret: %s is empty", path)
	}
	k, err := NewKeyring(secrets...)
	if err != nil {
		return nil, fmt.Errorf("load secret: %s: %w", path, err)
	}
	return k, nil
}

func checkFile(path string, info os.FileInfo) error {
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a file", path)
	}
	if info.Size() > maxFile {
		return fmt.Errorf("%s has %d bytes: that is no secret", path, info.Size())
	}
	if perm := info.Mode().Perm(); perm&0o077 != 0 && runtime.GOOS != "windows" {
		return fmt.Errorf("%s has mode %04o, so that others may know it: run chmod 600 %s", path, perm, path)
	}
	return nil
}

// Save writes the keyring. After a crash the file is either the old or the new one.
func (k *Keyring) Save(path string) error {
	var text strings.Builder
	for _, s := range k.Secrets() {
		text.WriteString(s.Reveal() + "\n")
	}
	if err := durable.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		return fmt.Errorf("save secret: %w", err)
	}
	return nil
}
