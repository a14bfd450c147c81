package dashboard

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func TestPage(t *testing.T) {
	w := httptest.NewRecorder()
	ServePage(w, "<p>you are here")
	page, csp := w.Body.String(), w.Header().Get("Content-Security-Policy")
	if strings.Count(page, "<p>you are here") != 1 || strings.Contains(page, marker) {
		t.Errorf("index.html must have %s once: %s", marker, page)
	}
	if !strings.HasPrefix(csp, "default-src 'none'") || strings.Contains(csp, "unsafe") {
		t.Errorf("policy %q", csp)
	}
	if inline := regexp.MustCompile(`<style|\sstyle=|\son[a-z]+=|<script[^>]*>[^<]`).FindString(page); inline != "" {
		t.Errorf("the policy forbids %q in index.html", inline)
	}
}

func TestAssetsOfThePage(t *testing.T) {
	named := regexp.MustCompile(`"/api/dashboard/assets/([^"]+)"`).FindAllStringSubmatch(index, -1)
	if len(named) == 0 {
		t.Fatal("index.html loads nothing")
	}
	var assets Assets
	for _, m := range named {
		want, _ := built.ReadFile(assetDir + "/" + m[1])
		for accept, packed := range map[string]bool{"": false, "br": false, "gzip;q=0": false, "br, gzip": true, "GZIP; q=0.5": true} {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
			r.Header.Set("Accept-Encoding", accept)
			if !assets.Serve(w, r, m[1]) {
				t.Fatalf("%s is missing", m[1])
			}
			h, got := w.Header(), w.Body.Bytes()
			if packed {
				z, err := gzip.NewReader(w.Body)
				if err != nil {
					t.Fatalf("%s for %q: %v", m[1], accept, err)
				}
				got, _ = io.ReadAll(z)
			}
			if !bytes.Equal(got, want) || (h.Get("Content-Encoding") == "gzip") != packed ||
				!strings.Contains(h.Get("Cache-Control"), "immutable") || h.Get("Content-Type") == "application/octet-stream" {
				t.Errorf("%s for %q: %d bytes with %v", m[1], accept, len(got), h)
			}
		}
	}
}
