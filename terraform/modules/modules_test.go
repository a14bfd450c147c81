package modules

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"testing"
)

// TestVersionNamesOneContent keeps a version from meaning two things: Terraform has no checksum for modules.
func TestVersionNamesOneContent(t *testing.T) {
	const want = "1.0.0 89540023c74ed3dc"
	names, err := fs.Glob(files, "*/*")
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if path.Ext(name) != ".md" {
			all = fmt.Appendf(all, "%s %q\n", name, text)
		}
	}
	if got := fmt.Sprintf("%s %.8x", Version, sha256.Sum256(all)); got != want {
		t.Errorf("got %q, want %q: raise Version if it was released, and note the new sum here", got, want)
	}
}
