// Package bundle turns directory trees into chunks, and chunks into directory trees. [Scan] and
// [Push] work on every system; unpacking needs Linux. DESIGN.md describes the format.
package bundle

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// The limits of a bundle.
const (
	MaxSize    = 8 * api.GiB // of all files together
	MaxEntries = 500_000     // files, links and directories
	MaxPath    = 1024        // bytes of a path, or of a link's target

	maxName    = 255
	maxListing = 128 << 20
	maxTable   = 16 << 20
)

const (
	listingMagic  = "tenement tree 1\n"
	manifestMagic = "tenement manifest 1\n"
	idSize        = len(chunks.ID{})
	pieceSize     = idSize + 4
)

// kind is the type of an entry, and its first byte in the listing.
type kind byte

const (
	kindDir     kind = 'd'
	kindFile    kind = 'f'
	kindProgram kind = 'x' // an executable file
	kindLink    kind = 'l'
)

// entry is one file, link or directory.
type entry struct {
	kind   kind
	path   string // relative, with slashes
	size   int64
	sum    chunks.ID // of a file's content
	target string    // of a link
	attributes
}

func (e *entry) isFile() bool { return e.kind == kindFile || e.kind == kindProgram }

func (e *entry) appendTo(listing []byte) []byte {
	listing = append(append(append(listing, byte(e.kind)), e.path...), 0)
	switch {
	case e.isFile():
		listing = append(binary.BigEndian.AppendUint64(listing, uint64(e.size)), e.sum[:]...)
	case e.kind != kindDir:
		listing = append(append(listing, e.target...), 0)
	}
	if e.perm == 0 {
		return listing
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(listing, e.perm), uint64(e.modified))
}

func malformed(format string, args ...any) error {
	return api.Errorf(api.CodeInvalid, "read bundle: "+format, args...)
}

// cutEntry reads the first entry of a listing's rest, which is not empty.
func cutEntry(text string) (e entry, rest string, ok bool) {
	e.kind = kind(text[0])
	if e.path, rest, ok = strings.Cut(text[1:], "\x00"); !ok {
		return e, "", false
	}
	switch {
	case e.isFile() && len(rest) >= 8+idSize:
		e.size = int64(binary.BigEndian.Uint64([]byte(rest[:8])))
		copy(e.sum[:], rest[8:])
		return e, rest[8+idSize:], e.size >= 0
	case e.kind == kindLink:
		e.target, rest, ok = strings.Cut(rest, "\x00")
		return e, rest, ok && e.target != ""
	default:
		return e, rest, e.kind == kindDir
	}
}

// splitPath returns a path's directory with its last slash, and the name after it.
func splitPath(path string) (dir, name string) {
	i := strings.LastIndexByte(path, '/') + 1
	return path[:i], path[i:]
}

// totals counts entries against the limits.
type totals struct {
	entries, files int
	size           int64
}

func (t *totals) add(e *entry) error {
	_, name := splitPath(e.path)
	switch {
	case len(e.path) > MaxPath || len(e.target) > MaxPath || len(name) > maxName:
		return api.Errorf(api.CodeTooLarge, "%.100q is too long: a path or a link's target has at most %d bytes, a name %d", e.path, MaxPath, maxName)
	case t.entries == MaxEntries:
		return api.Errorf(api.CodeTooLarge, "a bundle has at most %d files and directories: leave some out with %s", MaxEntries, IgnoreFile)
	case e.size > int64(MaxSize)-t.size:
		return api.Errorf(api.CodeTooLarge, "a bundle holds at most %s, which %q exceeds: leave some files out with %s", MaxSize, e.path, IgnoreFile)
	}
	t.entries++
	t.size += e.size
	if e.kind != kindDir {
		t.files++
	}
	return nil
}

// parseListing accepts only the order of a sorted walk. So no path comes twice, and the parent of
// every entry is a directory of the listing, never a link.
func parseListing(listing []byte) (entries []entry, sum totals, err error) {
	magic, next := listingMagic, cutEntry
	if bytes.HasPrefix(listing, []byte(imageMagic)) {
		magic, next = imageMagic, cutImageEntry
	}
	rest, ok := strings.CutPrefix(string(listing), magic)
	if !ok {
		return nil, sum, malformed("its listing has an unknown format")
	}
	type level struct{ dir, last string }
	open := []level{{}}
	entries = make([]entry, 0, min(len(rest)/64, MaxEntries))
	for rest != "" {
		var e entry
		if e, rest, ok = next(rest); !ok {
			return nil, sum, malformed("entry %d is malformed", len(entries)+1)
		}
		if err := sum.add(&e); err != nil {
			return nil, sum, fmt.Errorf("read bundle: %w", err)
		}
		dir, name := splitPath(e.path)
		for len(open) > 0 && open[len(open)-1].dir != dir {
			open = open[:len(open)-1]
		}
		if len(open) == 0 || name <= open[len(open)-1].last || name == "." || name == ".." {
			return nil, sum, malformed("%q is out of order, or in no directory of the bundle", e.path)
		}
		open[len(open)-1].last = name
		if e.kind == kindDir {
			open = append(open, level{dir: e.path + "/"})
		}
		entries = append(entries, e)
	}
	if magic == imageMagic {
		err = checkImage(entries)
	}
	return entries, sum, err
}

// piece is a chunk as part of a longer stream.
type piece struct {
	id   chunks.ID
	size int64
}

func pieceOf(content []byte) piece { return piece{chunks.Sum(content), int64(len(content))} }

func (p piece) appendTo(table []byte) []byte {
	return binary.BigEndian.AppendUint32(append(table, p.id[:]...), uint32(p.size))
}

// parsePieces reads a table of pieces whose stream has at most limit bytes.
func parsePieces(table []byte, limit int64) ([]piece, error) {
	if len(table)%pieceSize != 0 {
		return nil, malformed("a table of chunks is cut off")
	}
	pieces := make([]piece, 0, len(table)/pieceSize)
	for row := range slices.Chunk(table, pieceSize) {
		p := piece{chunks.ID(row), int64(binary.BigEndian.Uint32(row[idSize:]))}
		if limit -= p.size; p.size == 0 || p.size > chunks.MaxSize || limit < 0 {
			return nil, malformed("chunk %s has %d bytes, which is outside the limits", p.id, p.size)
		}
		pieces = append(pieces, p)
	}
	return pieces, nil
}

func sizeOf(pieces []piece) (size int64) {
	for _, p := range pieces {
		size += p.size
	}
	return size
}

// encodeManifest joins the pieces of the listing and those of the table of contents.
func encodeManifest(listing, table []byte) []byte {
	return slices.Concat(binary.BigEndian.AppendUint32([]byte(manifestMagic), uint32(len(listing))), listing, table)
}

func parseManifest(manifest []byte) (listing, table []piece, err error) {
	rest, ok := bytes.CutPrefix(manifest, []byte(manifestMagic))
	if !ok || len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) > int64(len(rest)-4) {
		return nil, nil, malformed("its manifest has an unknown format")
	}
	end := 4 + binary.BigEndian.Uint32(rest)
	if listing, err = parsePieces(rest[4:end], maxListing); err != nil {
		return nil, nil, err
	}
	table, err = parsePieces(rest[end:], maxTable)
	return listing, table, err
}
