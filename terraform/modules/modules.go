// Package modules holds the Terraform modules that every server hands out.
package modules

import (
	"archive/zip"
	"bytes"
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strconv"
)

// Version is the version of all modules. It changes with them and not with ten, so that a configuration
// that names it outlasts an upgrade.
const Version = "1.0.0"

// The patterns leave out the state that Terraform may have written beside a module.
//
//go:embed */*.tf */*.tftpl */*.sh */README.md
var files embed.FS

// Names returns the names of the modules.
func Names() (names []string) {
	entries, _ := files.ReadDir(".") // the root always exists
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Archive returns a module as a zip file. The module takes its provider from the registry at host.
func Archive(name, host string) ([]byte, error) {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	err := fs.WalkDir(files, name, func(file string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := files.ReadFile(file)
		if err != nil {
			return err
		}
		if path.Ext(file) == ".tf" {
			text = bytes.ReplaceAll(text, []byte(`"tenement/ten"`), []byte(strconv.Quote(host+"/tenement/ten")))
		}
		header := &zip.FileHeader{Name: e.Name()}
		header.SetMode(0o644)
		w, err := archive.CreateHeader(header)
		if err == nil {
			_, err = w.Write(text)
		}
		return err
	})
	if err == nil {
		err = archive.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("pack module %s: %w", name, err)
	}
	return out.Bytes(), nil
}
