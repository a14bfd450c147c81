package registry

import (
	"archive/zip"
	"compress/flate"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/internal/licenses"
)

// ProviderName is what Terraform calls the program of the provider.
const ProviderName = "terraform-provider-ten"

// maxProgram bounds what is read of a program in a package.
const maxProgram = 1 << 30

// sums are the two hashes by which Terraform knows a package: of the archive's bytes, as "zh:"
// and in SHA256SUMS, and of the files in it, as "h1:".
type sums struct {
	archive [sha256.Size]byte
	h1      string
}

func (s sums) hashes() []string { return []string{s.h1, "zh:" + s.hex()} }

func (s sums) hex() string { return hex.EncodeToString(s.archive[:]) }

// PackageName returns the file name of the package for a version and platform, in Go's words.
func PackageName(version, goos, goarch string) string {
	return fmt.Sprintf("%s_%s_%s_%s.zip", ProviderName, version, goos, goarch)
}

// programName returns the name of the program within a package.
func programName(version, goos string) string {
	name := ProviderName + "_v" + version
	if goos == "windows" {
		name += ".exe"
	}
	return name
}

// Pack writes the package of a program, with the licences of what is compiled in. It writes the
// same bytes each time.
func Pack(w io.Writer, program io.Reader, version, goos string) error {
	_, err := pack(w, program, version, goos)
	return err
}

// pack is Pack that also returns the package's hashes.
func pack(w io.Writer, program io.Reader, version, goos string) (sums, error) {
	archive := sha256.New()
	z := zip.NewWriter(io.MultiWriter(w, archive))
	// Most of what compression saves for a tenth of the time.
	z.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, flate.BestSpeed) })
	add := func(name string, mode fs.FileMode, from io.Reader) ([sha256.Size]byte, error) {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)}
		header.SetMode(mode)
		content := sha256.New()
		f, err := z.CreateHeader(header)
		if err == nil {
			_, err = io.Copy(io.MultiWriter(f, content), from)
		}
		return sum(content), err
	}
	content, err := add(programName(version, goos), 0o755, program)
	if err == nil {
		_, err = add(licenses.FileName, 0o644, strings.NewReader(licenses.Text))
	}
	if err := errors.Join(err, z.Close()); err != nil {
		return sums{}, err
	}
	return sums{archive: sum(archive), h1: h1Of(version, goos, content)}, nil
}

// h1Of returns the hash of what is in the package of a program.
func h1Of(version, goos string, program [sha256.Size]byte) string {
	return h1(map[string][sha256.Size]byte{programName(version, goos): program, licenses.FileName: sha256.Sum256([]byte(licenses.Text))})
}

// unpack checks a package and returns its hashes.
func unpack(f io.ReaderAt, size int64) (sums, error) {
	archive := sha256.New()
	if _, err := io.Copy(archive, io.NewSectionReader(f, 0, size)); err != nil {
		return sums{}, err
	}
	z, err := zip.NewReader(f, size)
	if err != nil {
		return sums{}, err
	}
	files, program := map[string][sha256.Size]byte{}, false
	for _, entry := range z.File {
		if entry.FileInfo().IsDir() {
			continue
		}
		if !fs.ValidPath(entry.Name) || !entry.Mode().IsRegular() {
			return sums{}, fmt.Errorf("it holds %q, which is no file in it", entry.Name)
		}
		if files[entry.Name], err = sumOf(entry); err != nil {
			return sums{}, fmt.Errorf("read %s in it: %w", entry.Name, err)
		}
		program = program || path.Dir(entry.Name) == "." && strings.HasPrefix(entry.Name, ProviderName)
	}
	if !program {
		return sums{}, fmt.Errorf("it holds no %s", ProviderName)
	}
	return sums{archive: sum(archive), h1: h1(files)}, nil
}

func sumOf(entry *zip.File) ([sha256.Size]byte, error) {
	r, err := entry.Open()
	if err != nil {
		return [sha256.Size]byte{}, err
	}
	defer r.Close() //nolint:errcheck // was only read
	content := sha256.New()
	n, err := io.Copy(content, io.LimitReader(r, maxProgram+1))
	if err == nil && n > maxProgram {
		err = errors.New("it is too large")
	}
	return sum(content), err
}

func sum(h hash.Hash) [sha256.Size]byte { return [sha256.Size]byte(h.Sum(nil)) }

// h1 is Go's directory hash, which Terraform uses too.
func h1(files map[string][sha256.Size]byte) string {
	all := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(all, "%x  %s\n", files[name], name)
	}
	return "h1:" + base64.StdEncoding.EncodeToString(all.Sum(nil))
}
