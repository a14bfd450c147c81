package bundle

import (
	"bytes"
	"encoding/gob"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	// cacheVersion has to change with the cutting of chunks and with the search for secrets.
	cacheVersion = "2"
	cacheSuffix  = ".scan"
	cacheMaxAge  = 30 * 24 * time.Hour
	// settled is the age from which a file's times show every further change. The coarsest file
	// systems count in steps of two seconds.
	settled = 2 * time.Second
)

// DefaultCacheDir returns the user's directory for [Options.CacheDir], or "" if there is none.
func DefaultCacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "tenement", "scans")
}

// cache is the file that holds the summaries of one directory's segments; "" is no cache. Its errors
// are ignored, because they cost only time.
type cache string

// summaries are by the bytes of a segment's key.
type summaries map[string]summary

func cacheOf(cacheDir, dir string) cache {
	if cacheDir == "" {
		return ""
	}
	return cache(filepath.Join(cacheDir, chunks.Sum([]byte(cacheVersion+dir)).Hex()+cacheSuffix))
}

func (c cache) load() (known summaries) {
	b, err := os.ReadFile(string(c))
	if err != nil || len(b) < idSize || chunks.ID(b) != chunks.Sum(b[idSize:]) || gob.NewDecoder(bytes.NewReader(b[idSize:])).Decode(&known) != nil {
		return nil
	}
	return known
}

// save needs no lock and no sync: the checksum exposes a torn file.
func (c cache) save(known summaries, now time.Time) {
	var b bytes.Buffer
	dir := filepath.Dir(string(c))
	if c == "" || gob.NewEncoder(&b).Encode(known) != nil || os.MkdirAll(dir, 0o700) != nil {
		return
	}
	others, _ := os.ReadDir(dir)
	for _, other := range others {
		if info, err := other.Info(); err == nil && strings.HasSuffix(other.Name(), cacheSuffix) && now.Sub(info.ModTime()) > cacheMaxAge {
			cache(filepath.Join(dir, other.Name())).drop()
		}
	}
	sum := chunks.Sum(b.Bytes())
	c.drop() // ext4 would flush a file that is overwritten
	_ = os.WriteFile(string(c), append(sum[:], b.Bytes()...), 0o600)
}

func (c cache) drop() { _ = os.Remove(string(c)) }
