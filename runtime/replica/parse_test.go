package replica

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// sample is a manifest as backups hold it. Every later version must read it.
const sample = `tenement picture 1
d . 700 0 0 1 2
d a 2750 7 8 -3 4
f a/x%20%FF 644 7 8 5 6
c 0 2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824 5
x 0 1 3
z 2
x 0 0 1
h b a/x%20%FF
l c 777 0 0 7 8 b
`

func parseText(text string) (*Picture, error) {
	return parse(chunks.ID{}, func(chunks.ID) ([]byte, error) { return []byte(text), nil })
}

func TestTheFormatStays(t *testing.T) {
	p, err := parseText(sample)
	check(t, err)
	h := newHolder(t)
	check(t, h.Put(t.Context(), chunks.Pack([]byte("hello"))))
	got, err := h.restore(p).ReadFile("c")
	again, errAgain := encode(p.entries)
	if check(t, err, errAgain); string(got) != "ell\x00\x00h" || string(again[0].text) != sample {
		t.Errorf("the file holds %q, and the manifest is\n%s", got, again[0].text)
	}
}

func TestBadManifestsAreRefused(t *testing.T) {
	const attrs = " 600 0 0 0 0\n"
	bad := []string{"", header, "tenement picture 2\n", header + "f ." + attrs, header + "p " + strings.Repeat("0", 64) + "\n"}
	for _, path := range []string{"..", "../x", "/x", "x/../y", "x/", "x%00", "x%", "."} {
		bad = append(bad, header+"d ."+attrs+"f "+path+attrs)
	}
	for _, more := range []string{"f c" + attrs, "f c/x" + attrs, "h x c\n", "h x a\n", "h x ../y\n", "z 1\n", "\n", "q\n", "h x"} {
		bad = append(bad, sample+more)
	}
	for _, more := range []string{"x 1 0 1\n", "x 0 5 1\n", "x 0 -1 1\n", "x 0 0 0\n", "z 9223372036854775807\nz 1\n", "z 1 1\n"} {
		bad = append(bad, sample+"f x"+attrs+more)
	}
	for _, text := range bad {
		if _, err := parseText(text); !errors.Is(err, ErrManifest) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzManifest(f *testing.F) {
	f.Add(sample)
	other, err := parseText(sample)
	check(f, err)
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseText(text)
		if err != nil {
			return
		}
		parts, err := encode(p.entries)
		check(t, err)
		texts := map[chunks.ID][]byte{}
		for _, m := range parts {
			texts[m.id] = m.text
		}
		again, err := parse(parts[len(parts)-1].id, func(id chunks.ID) ([]byte, error) { return texts[id], nil })
		if check(t, err); !reflect.DeepEqual(p.entries, again.entries) || len(p.Needs(again)) > 0 {
			t.Error("the picture differs once it is written and read")
		}
		for _, writes := range newPlan(p, other).writes {
			for _, w := range writes {
				if w.at < 0 || w.offset < 0 || w.size <= 0 || w.offset+w.size > w.in.size {
					t.Errorf("a write is out of bounds: %+v", w)
				}
			}
		}
	})
}
