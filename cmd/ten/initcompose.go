package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/server/config/compose"
)

// initFromCompose writes the file for a compose project, and beside it the values that must not be committed.
func (a *app) initFromCompose(file string, from []string) error {
	if len(from) == 1 && isDirectory(from[0]) {
		dir := from[0]
		if from = compose.Find(dir); len(from) == 0 {
			return fmt.Errorf("read %s: it has no compose.yaml or docker-compose.yml", dir)
		}
	}
	result, err := compose.Convert(from, a.getenv)
	if err != nil {
		return err
	}
	mode := os.FileMode(0o644)
	if result.Exposes {
		mode = 0o600
	}
	if err := writeNewAs(file, result.Text, mode); err != nil {
		return err
	}
	if err := writeSecrets(filepath.Dir(file), result.Secrets); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	for _, text := range result.Notes {
		a.note("note: %s", text)
	}
	if a.json {
		return a.printJSON(map[string]any{
			"file": file, "kind": "Compose", "services": append([]string{}, result.Services...), "notes": strings.Join(result.Notes, "\n"),
		})
	}
	text := fmt.Sprintf("wrote %s from %s with %s: %s\n", file, strings.Join(from, " and "), counted(len(result.Services), "service"), strings.Join(result.Services, ", "))
	if len(result.Secrets) > 0 {
		text += "wrote the variables that the compose file does not hold to " + filepath.Join(filepath.Dir(file), compose.SecretsDir) + ", which git ignores\n"
	}
	return a.printf("%s%s", text, nextStep(file, true))
}

// writeSecrets writes files that only their owner reads, and that git ignores. It replaces no other values.
func writeSecrets(dir string, files map[string]string) error {
	if len(files) == 0 {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(dir, compose.SecretsDir), 0o700); err != nil {
		return fmt.Errorf("write secrets: %w", err)
	}
	if ignore := filepath.Join(dir, compose.SecretsDir, ".gitignore"); !exists(ignore) {
		if err := writeNew(ignore, []byte("*\n")); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		old, err := os.ReadFile(path)
		if err != nil {
			err = writeNewAs(path, []byte(files[name]), 0o600)
		} else if string(old) != files[name] {
			err = &hintError{err: fmt.Errorf("write %s: it exists already, with other values", path), hint: "move it away, and run the command again"}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
