package bundle

import (
	"bytes"
	"fmt"
	"math"
	"path"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

func listingOf(entries ...entry) []byte {
	listing := []byte(listingMagic)
	for _, e := range entries {
		listing = e.appendTo(listing)
	}
	return listing
}

func hostileListings() map[string][]byte {
	file := func(path string) entry { return entry{kind: kindFile, path: path} }
	dir := func(path string) entry { return entry{kind: kindDir, path: path} }
	link := entry{kind: kindLink, path: "a", target: ".."}
	return map[string][]byte{
		"absolute":       listingOf(file("/a")),
		"parent":         listingOf(dir(".."), file("../a")),
		"inner parent":   listingOf(dir("a"), dir("a/..")),
		"dot":            listingOf(dir(".")),
		"no name":        listingOf(dir("")),
		"two slashes":    listingOf(dir("a"), file("a//b")),
		"through a link": listingOf(link, file("a/b")),
		"over a link":    listingOf(link, dir("a")),
		"no directory":   listingOf(file("a/b")),
		"reopened":       listingOf(dir("a"), file("b"), file("a/c")),
		"unsorted":       listingOf(file("b"), file("a")),
		"device":         listingOf(entry{kind: 'c', path: "a"}),
		"no target":      listingOf(entry{kind: kindLink, path: "a"}),
		"long name":      listingOf(file(strings.Repeat("a", maxName+1))),
		"negative":       listingOf(entry{kind: kindFile, path: "a", size: -1}),
		"overflow":       listingOf(entry{kind: kindFile, path: "a", size: 1}, entry{kind: kindFile, path: "b", size: math.MaxInt64}),
		"cut off":        listingOf(file("a"))[:30],
		"other format":   []byte("tenement tree 2\n"),
	}
}

func TestHostileListings(t *testing.T) {
	all := hostileListings()
	many := listingOf()
	for i := range MaxEntries + 1 {
		many = fmt.Appendf(many, "d%06d\x00", i)
	}
	all["too many"] = many
	for name, listing := range all {
		if _, _, err := parseListing(listing); api.CodeOf(err) != api.CodeInvalid && api.CodeOf(err) != api.CodeTooLarge {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzListing(f *testing.F) {
	f.Add(listingOf(entry{kind: kindDir, path: "a"}, entry{kind: kindProgram, path: "a/b", size: 3}, entry{kind: kindLink, path: "a.b", target: "a"}))
	for _, listing := range hostileListings() {
		f.Add(listing)
	}
	f.Fuzz(func(t *testing.T, listing []byte) {
		entries, _, err := parseListing(listing)
		if err != nil {
			return
		}
		seen := map[string]kind{".": kindDir}
		for _, e := range entries {
			if path.Clean("/"+e.path) != "/"+e.path || seen[e.path] != 0 || seen[path.Dir(e.path)] != kindDir {
				t.Fatalf("%q was accepted", e.path)
			}
			seen[e.path] = e.kind
		}
		if !bytes.Equal(listingOf(entries...), listing) {
			t.Error("one tree has two listings")
		}
	})
}

func FuzzManifest(f *testing.F) {
	row := piece{size: chunks.MaxSize}.appendTo(nil)
	f.Add(encodeManifest(row, row))
	f.Add(encodeManifest(row, bytes.Repeat(row, 17)))
	f.Add(encodeManifest(row[1:], nil))
	f.Add([]byte(manifestMagic + "\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, manifest []byte) {
		if listing, table, err := parseManifest(manifest); err == nil && (sizeOf(listing) > maxListing || sizeOf(table) > maxTable) {
			t.Error("a manifest beyond the limits was accepted")
		}
	})
}

// In ignoreCases a path that ends with a slash is a directory.
var ignoreCases = []struct{ rules, ignored, kept string }{
	{"*.log", "a.log x/y/.log d.log/", "a.logs log"},
	{"/build", "build build/", "x/build"},
	{"./build", "build/", "x/build"},
	{"tmp/", "tmp/ x/tmp/", "tmp"},
	{"doc/*.md", "doc/a.md", "doc/x/a.md x/doc/a.md"},
	{"a/**/b", "a/b a/x/y/b a/b/b", "a/x b"},
	{"a/**", "a/x a/x/y", "a/"},
	{"*.log\n!keep.log", "a.log", "keep.log x/keep.log"},
	{"\ufeffa \r\n#b\r\n\\#c\r\n\\!d", "a #c !d", "#b d"},
	{"[!a]?", "bc", "ab b"},
	{strings.Repeat("**/a/", 40) + "b", "", strings.Repeat("a/", 200)},
}

func TestIgnoreRules(t *testing.T) {
	for _, c := range ignoreCases {
		all, err := parseRules(c.rules)
		for want, paths := range map[bool]string{true: c.ignored, false: c.kept} {
			for file := range strings.FieldsSeq(paths) {
				if got := all.ignore(strings.CutSuffix(file, "/")); got != want || err != nil {
					t.Errorf("%q ignores %q: %v, %v", c.rules, file, got, err)
				}
			}
		}
	}
	if _, err := parseRules("a\n[b"); api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a broken pattern: %v", err)
	}
}

func FuzzIgnore(f *testing.F) {
	for _, c := range ignoreCases {
		f.Add(c.rules, c.ignored)
	}
	f.Fuzz(func(t *testing.T, text, file string) {
		if all, err := parseRules("*\n" + text); err == nil && !all.ignore(file, false) && !strings.Contains(text, "!") {
			t.Error(`a file came back without "!"`)
		}
	})
}
