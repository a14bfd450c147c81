// Package dashboard holds the built files of the dashboard, and serves them. The app in them talks to
// the HTTP API like any other client.
package dashboard

import (
	"bytes"
	"compress/gzip"
	"embed"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
)

//go:embed dist/index.html
var index string

//go:embed all:dist/assets
var built embed.FS

const (
	assetDir = "dist/assets"
	// marker is the place in index.html for what a visitor without scripts reads.
	marker = "<!-- start -->"
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)

// protect keeps other origins from framing, scripting or embedding an answer.
func protect(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Origin-Agent-Cluster", "?1") // programs are on the same site, and should get another process
	h.Set("Referrer-Policy", "no-referrer")
}

// ServePage sends the app's page with a fragment of HTML in it. The fragment must have no styles of its
// own: the page's policy forbids them.
func ServePage(w http.ResponseWriter, start string) {
	protect(w.Header())
	send(w, "text/html; charset=utf-8", []byte(strings.Replace(index, marker, start, 1)))
}

func send(w http.ResponseWriter, media string, body []byte) {
	w.Header().Set("Content-Type", media)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) //nolint:gosec // our own files; a client that left can't be told
}

// Assets serves the files that the page loads. The zero value is ready, and holds nothing until a file is
// asked for.
type Assets struct {
	packed sync.Map // by name, a func() []byte that compresses once
}

// Serve sends a file, and reports whether there is one of that name. A name holds the hash of the
// content, so browsers may keep the file for ever.
func (a *Assets) Serve(w http.ResponseWriter, r *http.Request, name string) bool {
	file := assetDir + "/" + name // an embed.FS refuses . and ..
	if info, err := fs.Stat(built, file); err != nil || info.IsDir() {
		return false
	}
	read := func() []byte {
		content, _ := built.ReadFile(file) // it is there, in memory
		return content
	}
	h := w.Header()
	protect(h)
	h.Set("Cache-Control", "public, max-age=31536000, immutable")
	h.Set("Vary", "Accept-Encoding")
	if !takesGzip(r.Header.Values("Accept-Encoding")) {
		send(w, mediaOf(name), read())
		return true
	}
	packed, _ := a.packed.LoadOrStore(name, sync.OnceValue(func() []byte { return compress(read()) }))
	h.Set("Content-Encoding", "gzip")
	send(w, mediaOf(name), packed.(func() []byte)())
	return true
}

func compress(content []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression) // the level is valid, and a buffer takes all
	_, _ = z.Write(content)
	_ = z.Close()
	return out.Bytes()
}

// takesGzip reports whether Accept-Encoding names gzip with a weight above 0.
func takesGzip(accepted []string) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.Join(accepted, ",")), ",") {
		coding, weight, weighted := strings.Cut(item, ";")
		if strings.TrimSpace(coding) == "gzip" {
			q, _ := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64)
			return !weighted || q > 0
		}
	}
	return false
}

// mediaOf does not ask package mime, whose answers depend on the machine.
func mediaOf(name string) string {
	switch path.Ext(name) {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	case ".png":
		return "image/png"
	case ".json", ".map":
		return "application/json"
	case ".txt":
		return "text/plain; charset=utf-8"
	default:
		return "application/octet-stream"
	}
}
