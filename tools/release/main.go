// Command release builds the files of a release: archives, packages, bills of materials and checksums.
// The same commit, version and Go toolchain give the same bytes. 'make release' runs it in its own
// directory. It is a module of its own, so that ten and its tests don't depend on nfpm.
package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// tree is the root of the repository.
const tree = "../.."

// release is one run.
type release struct {
	version string
	time    time.Time // of every file
	out     string
	work    string
	formats []string
	texts   map[string]string   // the files beside the binary, by name
	sums    map[string][32]byte // of the files in out, by name
}

type target struct{ os, arch string }

func main() {
	version := flag.String("version", "", "version of the release")
	seconds := flag.Int64("time", 0, "time of all files, in seconds since 1970")
	out := flag.String("out", "", "directory to write to")
	formats := flag.String("formats", "archive,deb,rpm,sbom", "kinds of files to write")
	flag.Parse()
	r := &release{
		version: strings.TrimPrefix(*version, "v"), time: time.Unix(*seconds, 0).UTC(), out: *out,
		formats: strings.Split(*formats, ","), sums: map[string][32]byte{},
	}
	if err := r.run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func (r *release) run(targets []string) (err error) {
	if r.version == "" || r.out == "" || r.time.Unix() <= 0 || len(targets) == 0 {
		return errors.New("want -version, -time, -out and at least one OS/ARCH")
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil { //nolint:gosec // a release is public
		return err
	}
	if r.work, err = os.MkdirTemp("", "release"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	if err := r.readTexts(); err != nil {
		return err
	}
	for _, name := range targets {
		system, arch, ok := strings.Cut(name, "/")
		if !ok {
			return fmt.Errorf("got the target %q, want OS/ARCH", name)
		}
		if err := r.pack(target{system, arch}); err != nil {
			return fmt.Errorf("pack %s: %w", name, err)
		}
	}
	var sums []byte
	for _, name := range slices.Sorted(maps.Keys(r.sums)) {
		sums = fmt.Appendf(sums, "%x  %s\n", r.sums[name], name)
	}
	return r.write("SHA256SUMS", sums)
}

// build compiles ten and returns the binary's path. It overrides the builder's own settings of Go.
func (r *release) build(t target) (string, error) {
	path := filepath.Join(r.work, "ten-"+t.os+"-"+t.arch)
	cmd := exec.Command("go", "build", "-ldflags", "-s -w -X main.version="+r.version, "-o", path, "./cmd/ten")
	cmd.Dir, cmd.Stderr = tree, os.Stderr
	cmd.Env = append(os.Environ(), "GOOS="+t.os, "GOARCH="+t.arch,
		"CGO_ENABLED=0", "GOFLAGS=-trimpath", "GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOWORK=off")
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("build ten: %w", err)
	}
	return path, nil
}

// readTexts asks ten for the unit, the completions and the man pages, and adds the documents.
func (r *release) readTexts() error {
	ten, err := r.build(target{runtime.GOOS, runtime.GOARCH})
	if err != nil {
		return err
	}
	cmd := exec.Command(ten, "package", "files", r.time.Format(time.DateOnly))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &r.texts)
	}
	if err != nil {
		return fmt.Errorf("run ten package files: %w", err)
	}
	for _, path := range []string{"README.md", "CHANGELOG.md", "LICENSE", "internal/licenses/LICENSES.txt"} {
		b, err := os.ReadFile(filepath.Join(tree, path))
		if err != nil {
			return err
		}
		r.texts[filepath.Base(path)] = string(b)
	}
	return nil
}

// pack writes all files of one target.
func (r *release) pack(t target) error {
	path, err := r.build(t)
	if err != nil {
		return err
	}
	binary, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for _, format := range r.formats {
		switch format {
		case "archive":
			err = r.archive(t, binary)
		case "sbom":
			err = r.sbom(t, binary)
		case "deb", "rpm":
			if t.os == "linux" {
				err = r.linuxPackage(t, format, path)
			}
		default:
			err = errors.New("want archive, deb, rpm or sbom")
		}
		if err != nil {
			return fmt.Errorf("write %s: %w", format, err)
		}
	}
	return nil
}

func (r *release) name(t target) string { return "tenement_" + r.version + "_" + t.os + "_" + t.arch }

func (r *release) write(name string, data []byte) error {
	r.sums[name] = sha256.Sum256(data)
	fmt.Println(name)
	return os.WriteFile(filepath.Join(r.out, name), data, 0o644) //nolint:gosec // a release is public
}
