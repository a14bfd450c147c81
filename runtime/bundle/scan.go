package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Options configure [Scan].
type Options struct {
	// CacheDir keeps what a scan has learnt, so that the next one reads only what has changed. Empty
	// means no cache.
	CacheDir string
	// Ignore holds patterns that count as the first lines of the ignore file.
	Ignore []string
	// All takes every file, link and directory, whatever the ignore file says.
	All bool
	// Now is the clock; the default is time.Now.
	Now func() time.Time
}

// Tree is a scanned directory. It holds no file's content: [Push] reads again what it has to send.
type Tree struct {
	Bundle api.Bundle
	// Secrets are part of the bundle, and the caller should ask about them. A line "!path" in the
	// ignore file keeps a file off this list.
	Secrets []Secret
	// LeftOut lists what certainly holds secrets of tenement, and so is no part of the bundle.
	LeftOut []Secret
	// Outside lists the links that lead out of the directory. Their targets are not sent.
	Outside []string

	dir     string
	image   bool // it has no dir
	cache   cache
	sources []source // of each chunk once
	seen    map[chunks.ID]bool
	read    int // the number of files that the cache did not know
}

// source says where a chunk's content is: in memory, in a segment, or in a stream of an image's files.
type source struct {
	piece
	content []byte
	segment *segment
	stream  *joined
	offset  int64
}

func workers() int { return min(max(runtime.GOMAXPROCS(0), 2), 8) }

// Scan works out the bundle of a directory. It takes everything but .git, what [IgnoreFile] names,
// [Tree.LeftOut], sockets, pipes and devices.
func Scan(ctx context.Context, dir string, opts Options) (*Tree, error) {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	abs, err := filepath.Abs(dir)
	t := &Tree{dir: abs, cache: cacheOf(opts.CacheDir, abs), seen: map[chunks.ID]bool{}}
	if err == nil {
		err = t.scan(ctx, opts)
	}
	if err != nil {
		return nil, fmt.Errorf("scan %s: %w", dir, err)
	}
	return t, nil
}

func (t *Tree) scan(ctx context.Context, opts Options) error {
	root, err := os.OpenRoot(t.dir)
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // only read
	w := walker{root: root, all: opts.All}
	if !opts.All {
		if w.rules, err = t.readRules(opts.Ignore); err != nil {
			return err
		}
	}
	begun := opts.Now()
	entries, err := w.walk(ctx)
	if err != nil {
		return err
	}
	t.LeftOut, t.Bundle.Size, t.Bundle.Files = w.leftOut, w.totals.size, w.totals.files
	segments := segmentsOf(entries)
	if err := t.summarize(ctx, root, segments, begun); err != nil {
		return err
	}
	var table []byte
	for _, s := range segments {
		if err := t.addSegment(s, w.rules); err != nil {
			return err
		}
		table = append(table, s.Pieces...)
	}
	return t.addIndex(entries, table)
}

func (t *Tree) readRules(extra []string) (rules, error) {
	text, err := os.ReadFile(filepath.Join(t.dir, IgnoreFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if bytes.IndexByte(text, 0) >= 0 { // PowerShell writes UTF-16, in which no pattern would match
		return nil, api.Errorf(api.CodeInvalid, "read %s: it is not UTF-8 text: save it as such", IgnoreFile)
	}
	if rel, err := filepath.Rel(t.dir, filepath.Dir(string(t.cache))); err == nil && filepath.IsLocal(rel) {
		extra = append([]string{"/" + filepath.ToSlash(rel) + "/"}, extra...) // CI often keeps caches in the checkout
	}
	first, err := parseRules(strings.Join(extra, "\n"))
	if err != nil {
		return nil, err
	}
	own, err := parseRules(string(text))
	return append(first, own...), err
}

// summarize gives each segment its summary, from the cache or from the files.
func (t *Tree) summarize(ctx context.Context, root *os.Root, segments []*segment, begun time.Time) error {
	known, learnt := t.cache.load(), false
	var keep []*segment
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(workers())
	for _, s := range segments {
		stable := s.setKey() < begun.Add(-settled).UnixNano()
		if stable {
			keep = append(keep, s)
		}
		var ok bool
		if s.summary, ok = known[string(s.key[:])]; !ok {
			t.read += len(s.files)
			learnt = learnt || stable
			reads.Go(func() error { return s.read(ctx, root) })
		}
	}
	if err := reads.Wait(); err != nil || !learnt {
		return err
	}
	known = summaries{}
	for _, s := range keep {
		known[string(s.key[:])] = s.summary
	}
	t.cache.save(known, begun)
	return nil
}

func (t *Tree) addSource(s source) {
	if !t.seen[s.id] {
		t.seen[s.id], t.sources = true, append(t.sources, s)
	}
}

func (t *Tree) addSegment(s *segment, ignore rules) error {
	for i, f := range s.files {
		row := s.Files[i*(1+idSize):]
		f.kind, f.sum = kind(row[0]), chunks.ID(row[1:])
	}
	for _, secret := range s.Secrets {
		if !ignore.approve(secret.Path) {
			t.Secrets = append(t.Secrets, secret)
		}
	}
	pieces, err := parsePieces(s.Pieces, int64(MaxSize))
	var offset int64
	for _, p := range pieces {
		t.addSource(source{piece: p, segment: s, offset: offset})
		offset += p.size
	}
	return err
}

// addIndex adds the chunks of the listing, of the table of contents and of the manifest.
func (t *Tree) addIndex(entries []*found, table []byte) error {
	listing := append(make([]byte, 0, 100*len(entries)), listingMagic...)
	if t.image {
		listing = append(listing[:0], imageMagic...)
	}
	for _, e := range entries {
		listing = e.appendTo(listing)
		if e.kind == kindLink && !t.image && (path.IsAbs(e.target) || !filepath.IsLocal(path.Join(path.Dir(e.path), e.target))) {
			t.Outside = append(t.Outside, e.path)
		}
	}
	if len(listing) > maxListing {
		return api.Errorf(api.CodeTooLarge, "the list of its files exceeds %s: leave some out with %s", api.Size(maxListing), IgnoreFile)
	}
	var pieces [2][]byte
	for i, rest := range [][]byte{listing, table} {
		err := cut(bytes.NewReader(rest), indexChunk, func(content []byte) {
			pieces[i] = t.addContent(rest[:len(content)]).appendTo(pieces[i])
			rest = rest[len(content):]
		})
		if err != nil {
			return err
		}
	}
	t.Bundle.Digest = chunks.Sum(listing).String()
	t.Bundle.Manifest = t.addContent(encodeManifest(pieces[0], pieces[1])).id.String()
	return nil
}

func (t *Tree) addContent(content []byte) piece {
	p := pieceOf(content)
	t.addSource(source{piece: p, content: content})
	return p
}
