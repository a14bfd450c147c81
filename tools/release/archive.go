package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"strings"
	"testing/fstest"
)

// archive writes a tarball with one directory in it. Windows gets the same as a zip file too.
func (r *release) archive(t target, binary []byte) error {
	files := fstest.MapFS{}
	add := func(name string, mode fs.FileMode, data []byte) {
		files[r.name(t)+name] = &fstest.MapFile{Data: data, Mode: mode, ModTime: r.time}
	}
	for _, dir := range []string{"", "/man", "/completions"} {
		add(dir, fs.ModeDir|0o755, nil)
	}
	for name, text := range r.texts {
		if !strings.HasPrefix(name, "tenement.") { // 'ten install' writes its own unit and configuration
			add("/"+name, 0o644, []byte(text))
		}
	}
	if t.os == "windows" {
		add("/ten.exe", 0o755, binary)
		if err := r.zip(t, files); err != nil {
			return err
		}
	} else {
		add("/ten", 0o755, binary)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	if err := errors.Join(w.AddFS(files), w.Close(), z.Close()); err != nil {
		return err
	}
	return r.write(r.name(t)+".tar.gz", b.Bytes())
}

func (r *release) zip(t target, files fs.FS) error {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	if err := errors.Join(w.AddFS(files), w.Close()); err != nil {
		return err
	}
	return r.write(r.name(t)+".zip", b.Bytes())
}
