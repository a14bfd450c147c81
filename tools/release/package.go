package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

const documents = "/usr/share/doc/tenement/"

// linuxPackage writes a .deb or an .rpm.
func (r *release) linuxPackage(t target, format, binary string) error {
	contents, err := r.contents(format, binary)
	if err != nil {
		return err
	}
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "tenement", Version: r.version, Arch: t.arch, MTime: r.time,
		Section: "admin", Priority: "optional", License: "Apache-2.0",
		Maintainer: "The tenement maintainers", Homepage: "https://github.com/tenement-fleet/tenement",
		Description: "Runs many small single-tenant programs on a server\n" +
			"ten routes requests to programs, puts idle ones to sleep, and wakes them.",
		Overridables: nfpm.Overridables{
			Contents: contents,
			Scripts: nfpm.Scripts{
				PreInstall: "scripts/preinstall", PostInstall: "scripts/postinstall",
				PreRemove: "scripts/preremove", PostRemove: "scripts/postremove",
			},
			RPM: nfpm.RPM{BuildHost: "localhost"}, // the default is the builder's name
		},
	})
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := packager.Package(info, &b); err != nil {
		return err
	}
	return r.write(packager.ConventionalFileName(info), b.Bytes())
}

// contents lists the files of a package. It writes the texts to disk, where nfpm reads them.
func (r *release) contents(format, binary string) (files.Contents, error) {
	mode := func(m os.FileMode) *files.ContentFileInfo { return &files.ContentFileInfo{Mode: m, MTime: r.time} }
	all := files.Contents{
		{Source: binary, Destination: "/usr/bin/ten", FileInfo: mode(0o755)},
		{Destination: "/etc/tenement", Type: files.TypeDir, FileInfo: mode(0o755)},
		{Destination: documents, Type: files.TypeDir, FileInfo: mode(0o755)},
	}
	for name, text := range r.texts { // nfpm sorts them
		c := &files.Content{Source: filepath.Join(r.work, filepath.Base(name)), Destination: place(format, name), FileInfo: mode(0o644)}
		if strings.HasPrefix(c.Destination, "/etc/") {
			c.Type = files.TypeConfigNoReplace
		}
		data := []byte(text)
		if strings.HasSuffix(c.Destination, ".gz") {
			var b bytes.Buffer
			z := gzip.NewWriter(&b)
			_, err := z.Write(data)
			if err := errors.Join(err, z.Close()); err != nil {
				return nil, err
			}
			data = b.Bytes()
		}
		if err := os.WriteFile(c.Source, data, 0o600); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// place returns the path at which a package installs a file.
func place(format, name string) string {
	switch {
	case name == "tenement.service":
		return "/usr/lib/systemd/system/" + name
	case name == "tenement.toml":
		return "/etc/tenement/" + name
	case name == "completions/ten.bash":
		return "/usr/share/bash-completion/completions/ten"
	case name == "completions/ten.fish":
		return "/usr/share/fish/vendor_completions.d/ten.fish"
	case name == "completions/ten.zsh" && format == "deb":
		return "/usr/share/zsh/vendor-completions/_ten"
	case name == "completions/ten.zsh":
		return "/usr/share/zsh/site-functions/_ten"
	case strings.HasPrefix(name, "man/"):
		return "/usr/share/man/man1/" + filepath.Base(name) + ".gz"
	case name == "LICENSE" && format == "deb":
		return documents + "copyright"
	default:
		return documents + name
	}
}
