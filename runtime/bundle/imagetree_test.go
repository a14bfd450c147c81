package bundle

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func imageListingOf(entries ...entry) []byte {
	return slices.Concat([]byte(imageMagic), listingOf(entries...)[len(listingMagic):])
}

func imageListings() (good []byte, hostile map[string][]byte) {
	dir := func(path string) entry { return entry{kind: kindDir, path: path, attributes: attributes{0o755, 1}} }
	file := func(path string, perm uint16) entry {
		return entry{kind: kindFile, path: path, attributes: attributes{perm, 1}}
	}
	alias := func(target string) entry { return entry{kind: kindAlias, path: "a/root/h", target: target} }
	with := func(entries ...entry) []byte {
		return imageListingOf(append([]entry{dir("a"), file("a/image.json", 0o644), dir("a/root")}, entries...)...)
	}
	return with(file("a/root/f", 0o600), alias("a/root/f")), map[string][]byte{
		"empty":                 imageListingOf(),
		"root is a link":        imageListingOf(dir("a"), file("a/image.json", 0o644), entry{kind: kindLink, path: "a/root", target: "/"}),
		"settings are a link":   imageListingOf(dir("a"), entry{kind: kindLink, path: "a/image.json", target: "/x"}, dir("a/root")),
		"architecture is link":  with(entry{kind: kindLink, path: "b", target: "/"}),
		"set-uid":               with(file("a/root/f", 0o4755)),
		"unreadable":            with(file("a/root/f", 0o044)),
		"no attributes":         with(file("a/root/f", 0)),
		"alias upwards":         with(alias("../x")),
		"alias through a link":  with(entry{kind: kindLink, path: "a/root/f", target: "/"}, alias("a/root/f/x")),
		"alias of the settings": with(alias("a/image.json")),
		"alias of a later file": with(alias("a/root/z"), file("a/root/z", 0o600)),
		"alias in a directory":  listingOf(entry{kind: kindFile, path: "a"}, entry{kind: kindAlias, path: "b", target: "a"}),
	}
}

func TestHostileImageListings(t *testing.T) {
	good, hostile := imageListings()
	if entries, _, err := parseListing(good); err != nil || !slices.Equal(architectures(entries), []string{"a"}) {
		t.Errorf("got %v, %v; want an image", entries, err)
	}
	for name, listing := range hostile {
		if _, _, err := parseListing(listing); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzImageListing(f *testing.F) {
	good, hostile := imageListings()
	f.Add(good[len(imageMagic):])
	for _, listing := range hostile {
		f.Add(listing[len(imageMagic):])
	}
	f.Fuzz(func(t *testing.T, rest []byte) {
		listing := slices.Concat([]byte(imageMagic), rest)
		if entries, _, err := parseListing(listing); err == nil && !bytes.Equal(imageListingOf(entries...), listing) {
			t.Fatal("two listings have one tree")
		}
	})
}
