package bundle

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	imageMagic = "tenement image 1\n"
	// kindAlias is a further name of an earlier file: a hard link. Only an image has it.
	kindAlias kind = 'h'

	attributesSize = 2 + 8
	modeBits       = 0o1777 // the permissions, and the sticky bit
	// maxTime is in the year 2106. Every file system stores the times up to it.
	maxTime = 1<<32 - 1
)

// attributes are what the listing of an image says of a file or directory besides. They are zero in
// the listing of a directory.
type attributes struct {
	perm     uint16
	modified int64 // in seconds
}

func (a attributes) fileMode() fs.FileMode {
	if a.perm&0o1000 != 0 {
		return fs.FileMode(a.perm).Perm() | fs.ModeSticky
	}
	return fs.FileMode(a.perm)
}

// attributesOf returns what is kept of a mode and a time. The owner may always read and write.
func attributesOf(k kind, mode, modified int64) attributes {
	a := attributes{uint16(mode&modeBits) | 0o700, min(max(modified, 0), maxTime)}
	if k != kindDir {
		a.perm = uint16(mode&0o777) | 0o600
	}
	return a
}

// cutImageEntry is cutEntry for the listing of an image.
func cutImageEntry(text string) (e entry, rest string, ok bool) {
	if kind(text[0]) == kindAlias {
		e.kind = kindAlias
		e.path, rest, _ = strings.Cut(text[1:], "\x00")
		e.target, rest, ok = strings.Cut(rest, "\x00")
		return e, rest, ok
	}
	if e, rest, ok = cutEntry(text); !ok || e.kind == kindLink {
		return e, rest, ok
	}
	if len(rest) < attributesSize || e.kind == kindProgram {
		return e, "", false
	}
	row := []byte(rest[:attributesSize])
	e.attributes = attributes{binary.BigEndian.Uint16(row), int64(binary.BigEndian.Uint64(row[2:]))}
	return e, rest[attributesSize:], e.attributes == attributesOf(e.kind, int64(e.perm), e.modified)
}

func (e *entry) architecture() string {
	arch, _, _ := strings.Cut(e.path, "/")
	return arch
}

const maxArchitectures = 32

// checkImage accepts only directories of architectures, each with a configuration and a root. So
// neither is a link, and a hard link never leaves its root.
func checkImage(entries []entry) error {
	files := map[string]bool{}
	var outer []string
	for i := range entries {
		e := &entries[i]
		root := e.architecture() + "/" + imageRoot + "/"
		switch {
		case e.path == e.architecture()+"/"+imageConfig && e.size > MaxImageSettings:
			return malformed("%.60q has %d bytes: want at most %d", e.path, e.size, MaxImageSettings)
		case !strings.HasPrefix(e.path, root):
			outer = append(outer, string(e.kind)+e.path)
		case e.kind == kindFile:
			files[e.path] = true
		case e.kind == kindAlias && (!files[e.target] || !strings.HasPrefix(e.target, root)):
			return malformed("the hard link %q leads to no earlier file", e.path)
		}
	}
	var want []string
	archs := architectures(entries)
	for _, arch := range archs {
		if !ValidArchitecture(arch) {
			return malformed("%.40q is no architecture", arch)
		}
		want = append(want, "d"+arch, "f"+arch+"/"+imageConfig, "d"+arch+"/"+imageRoot)
	}
	if len(archs) == 0 || len(archs) > maxArchitectures || !slices.Equal(outer, want) {
		return malformed("its listing is not that of an image")
	}
	return nil
}

// ValidArchitecture reports whether a name has the form of Go's names for architectures.
func ValidArchitecture(name string) bool {
	return name != "" && len(name) <= 16 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789") == ""
}

// architectures returns those of an image's listing; nil for that of a directory.
func architectures(entries []entry) (all []string) {
	for i := range entries {
		if e := &entries[i]; e.perm != 0 && !strings.Contains(e.path, "/") {
			all = append(all, e.path)
		}
	}
	return all
}

// Architectures checks the listing, and returns the architectures of an image; nil for a directory.
func (s *Stored) Architectures() ([]string, error) {
	entries, err := s.entries()
	return architectures(entries), err
}

// ImageFile is a directory, a link or a file of an image. Names that share one ImageFile are hard links.
type ImageFile struct {
	// Entries is not nil for a directory.
	Entries map[string]*ImageFile
	// Target is not empty for a link.
	Target string
	// Mode has the bits of chmod, and Modified is in seconds since 1970.
	Mode, Modified int64
	// Offset and Size say where a file's content is, and Sum is its SHA-256.
	Offset, Size int64
	Sum          [idSize]byte
}

// ImageVariant is an image for one architecture.
type ImageVariant struct {
	Architecture string
	// Config is the file with the JSON of its [Image].
	Config, Root *ImageFile
}

// ScanImage works out the bundle of an image. Contents has the contents of the files, and must stay
// readable for [Push].
func ScanImage(ctx context.Context, variants []ImageVariant, contents io.ReaderAt) (*Tree, error) {
	top := map[string]*ImageFile{}
	for _, v := range variants {
		top[v.Architecture] = &ImageFile{Mode: 0o755, Entries: map[string]*ImageFile{imageConfig: v.Config, imageRoot: v.Root}}
	}
	w := imageWalker{first: map[*ImageFile]string{}}
	if err := w.walk("", top); err != nil {
		return nil, err
	}
	t := &Tree{seen: map[chunks.ID]bool{}, image: true}
	t.Bundle.Size, t.Bundle.Files = w.totals.size, w.totals.files
	var table []byte
	for _, s := range segmentsOf(w.entries) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		stream := joinFiles(contents, s.files)
		var offset int64
		if err := cut(io.NewSectionReader(stream, 0, stream.size()), contentChunk, func(content []byte) {
			p := pieceOf(content)
			t.addSource(source{piece: p, stream: stream, offset: offset})
			table, offset = p.appendTo(table), offset+p.size
		}); err != nil {
			return nil, fmt.Errorf("read the files of the image: %w", err)
		}
	}
	return t, t.addIndex(w.entries, table)
}

type imageWalker struct {
	entries []*found
	totals  totals
	first   map[*ImageFile]string // the first name of each file
}

func (w *imageWalker) walk(prefix string, dir map[string]*ImageFile) error {
	names := make([]string, 0, len(dir))
	for name := range dir {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		f, e := dir[name], &found{entry: entry{path: prefix + name}}
		switch {
		case f.Entries != nil:
			e.kind, e.attributes = kindDir, attributesOf(kindDir, f.Mode, f.Modified)
		case f.Target != "":
			e.kind, e.target = kindLink, f.Target
		case w.first[f] != "":
			e.kind, e.target = kindAlias, w.first[f]
		default:
			e.kind, e.attributes, e.size, e.sum, e.offset = kindFile, attributesOf(kindFile, f.Mode, f.Modified), f.Size, f.Sum, f.Offset
			w.first[f] = e.path
		}
		if w.totals.entries == MaxEntries || e.size > int64(MaxSize)-w.totals.size {
			return api.Errorf(api.CodeTooLarge, "an image has at most %d files and directories with %s, for all architectures together", MaxEntries, MaxSize)
		}
		if err := w.totals.add(&e.entry); err != nil {
			return err
		}
		w.entries = append(w.entries, e)
		if err := w.walk(e.path+"/", f.Entries); err != nil {
			return err
		}
	}
	return nil
}

// joined reads the files of a segment as one stream.
type joined struct {
	contents io.ReaderAt
	files    []*found
	ends     []int64 // of each file in the stream
}

func joinFiles(contents io.ReaderAt, files []*found) *joined {
	j := &joined{contents: contents, files: files}
	var end int64
	for _, f := range files {
		end += f.size
		j.ends = append(j.ends, end)
	}
	return j
}

func (j *joined) size() int64 { return j.ends[len(j.ends)-1] }

// ReadAt implements io.ReaderAt.
func (j *joined) ReadAt(p []byte, offset int64) (n int, _ error) {
	for n < len(p) {
		at := offset + int64(n)
		i, _ := slices.BinarySearch(j.ends, at+1)
		if i == len(j.ends) {
			return n, io.EOF
		}
		f, left := j.files[i], j.ends[i]-at
		part := p[n : n+int(min(left, int64(len(p)-n)))]
		if got, err := j.contents.ReadAt(part, f.offset+f.size-left); got < len(part) {
			return n + got, fmt.Errorf("read %q: %w", f.path, err)
		}
		n += len(part)
	}
	return n, nil
}
