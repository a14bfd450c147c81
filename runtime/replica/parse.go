package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// ErrManifest says that a manifest breaks a rule of the format.
var ErrManifest = errors.New("the manifest is invalid")

// maxName is longer than any path that a walk reaches, and than any target of a link.
const maxName = 8 << 10

// Open reads and checks the manifest of a picture. The result can't be a base.
func Open(ctx context.Context, id chunks.ID, from Source) (*Picture, error) {
	p, err := parse(id, func(id chunks.ID) ([]byte, error) { return from.Get(ctx, id) })
	if err != nil {
		return nil, fmt.Errorf("open picture %s: %w", api.ShortDigest(id.String()), err)
	}
	return p, nil
}

func parse(id chunks.ID, get func(chunks.ID) ([]byte, error)) (*Picture, error) {
	text, err := get(id)
	if err != nil {
		return nil, err
	}
	body, ok := strings.CutPrefix(string(text), header)
	if !ok {
		return nil, fmt.Errorf("%w: it starts with %.20q, want %q: a newer ten may have written it", ErrManifest, text, header)
	}
	r := parser{packs: map[chunks.ID]*pack{}}
	var parts []part
	if strings.HasPrefix(body, "p ") {
		parts, err = r.parts(body, get)
	} else {
		err = r.records(body)
	}
	if err != nil {
		return nil, err
	}
	if len(r.entries) == 0 {
		return nil, fmt.Errorf("%w: it is empty", ErrManifest)
	}
	return newPicture(r.entries, append(parts, part{id, text})), nil
}

// parser reads a manifest.
type parser struct {
	entries  []entry
	packs    map[chunks.ID]*pack
	numbered []*pack  // by the present part
	file     *content // of the last entry

	rest   string // of the present line
	broken string // the first rule that the line breaks
}

func (r *parser) parts(list string, get func(chunks.ID) ([]byte, error)) (parts []part, err error) {
	size := 0
	for line := range strings.Lines(list) {
		r.must(r.begin(line) == 'p', "a part")
		p := part{id: r.id()}
		if err := r.finish(line); err != nil {
			return nil, err
		}
		if p.text, err = get(p.id); err != nil {
			return nil, err
		}
		if size += len(p.text); size > maxManifest {
			return nil, fmt.Errorf("%w: %w", ErrManifest, errTooMany)
		}
		if err := r.records(string(p.text)); err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

func (r *parser) records(text string) error {
	r.numbered = nil
	for line := range strings.Lines(text) {
		switch kind := r.begin(line); kind {
		case kindDir, kindFile, kindSymlink, kindHardLink:
			r.entry(kind)
		case 'c':
			r.chunk()
		case 'x', 'z':
			r.extent(kind)
		default:
			r.must(false, "a known record")
		}
		if err := r.finish(line); err != nil {
			return err
		}
	}
	return nil
}

// entry makes sure that no path leads through a link, or out of the tree.
func (r *parser) entry(kind byte) {
	e := entry{kind: kind, path: r.name()}
	if n := len(r.entries); n == 0 {
		r.must(kind == kindDir && e.path == ".", "the root first")
	} else {
		r.must(n < maxEntries, "fewer names")
		r.must(filepath.IsLocal(e.path) && path.Clean(e.path) == e.path, "a plain path inside the tree")
		r.must(comparePaths(r.entries[n-1].path, e.path) < 0, "ascending paths")
		r.must(find(r.entries, path.Dir(e.path)).kind == kindDir, "a directory as the parent")
	}
	if kind != kindHardLink {
		mode, err := strconv.ParseUint(r.field(), 8, 12)
		r.must(err == nil, "an octal mode")
		e.attrs = attrs{
			mode: int64(mode), uid: r.number(0, math.MaxUint32), gid: r.number(0, math.MaxUint32),
			sec: r.number(math.MinInt64, math.MaxInt64), nsec: r.number(0, 999_999_999),
		}
	}
	switch kind {
	case kindFile:
		e.content = &content{}
	case kindSymlink:
		e.target = r.name()
	case kindHardLink:
		e.target = r.name()
		r.must(find(r.entries, e.target).kind == kindFile, "an earlier file as the target")
	}
	r.entries, r.file = append(r.entries, e), e.content
}

func (r *parser) chunk() {
	next := int64(len(r.numbered))
	r.number(next, next)
	p := pack{r.id(), r.number(1, chunks.MaxSize)}
	if r.packs[p.id] == nil {
		r.packs[p.id] = &p
	}
	r.must(*r.packs[p.id] == p, "one size for a chunk")
	r.numbered = append(r.numbered, r.packs[p.id])
}

func (r *parser) extent(kind byte) {
	c := r.file
	if r.must(c != nil, "a file before its content"); c == nil {
		return
	}
	if kind == 'z' {
		c.size += r.number(1, math.MaxInt64-c.size)
		return
	}
	n := r.number(0, int64(len(r.numbered))-1)
	if r.broken != "" {
		return
	}
	x := extent{at: c.size, in: r.numbered[n]}
	x.offset = r.number(0, x.in.size)
	x.size = r.number(1, min(x.in.size-x.offset, math.MaxInt64-c.size))
	c.extents, c.size = append(c.extents, x), x.end()
}

// begin starts a line and returns its kind.
func (r *parser) begin(line string) byte {
	var whole bool
	r.rest, whole = strings.CutSuffix(line, "\n")
	r.must(whole && len(r.field()) == 1, "a whole record")
	return line[0]
}

func (r *parser) finish(line string) error {
	if r.must(r.rest == "", "fewer fields"); r.broken != "" {
		return fmt.Errorf("%w: got %.100q, want %s", ErrManifest, line, r.broken)
	}
	return nil
}

func (r *parser) must(holds bool, rule string) {
	if !holds && r.broken == "" {
		r.broken = rule
	}
}

func (r *parser) field() (field string) {
	field, r.rest, _ = strings.Cut(r.rest, " ")
	return field
}

func (r *parser) number(least, most int64) int64 {
	n, err := strconv.ParseInt(r.field(), 10, 64)
	r.must(err == nil && least <= n && n <= most, "a number within its bounds")
	return n
}

func (r *parser) name() string {
	name, err := url.PathUnescape(r.field())
	r.must(err == nil && name != "" && len(name) <= maxName && !strings.Contains(name, "\x00"), "a name")
	return name
}

func (r *parser) id() chunks.ID {
	id, err := chunks.ParseID(api.DigestPrefix + r.field())
	r.must(err == nil, "64 hex digits")
	return id
}
