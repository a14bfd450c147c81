package api

import (
	"strings"
	"time"
)

// Bundle is a directory tree that the cluster stores. The state holds this record, never the files.
type Bundle struct {
	// Digest is "sha256:" and 64 hex digits. It depends only on paths, contents, executable bits and
	// the targets of links; that of an image also on modes and times.
	Digest string `json:"digest"`
	// Manifest is the digest of the chunk that leads to all other chunks of the bundle.
	Manifest  string    `json:"manifest"`
	Size      int64     `json:"size"`  // bytes in all files
	Files     int       `json:"files"` // files and links
	CreatedAt time.Time `json:"created_at,omitzero"`
	// PushedAt is the time of the last push. A bundle that nothing uses is removed an hour later.
	PushedAt time.Time `json:"pushed_at,omitzero"`

	// Architectures lists those that an image has files for; empty for a directory. The server sets it.
	Architectures []string `json:"architectures,omitempty"`

	// Servers names the servers that are known to have the whole bundle. It is never stored.
	Servers []string `json:"servers,omitempty"`
	// InUse says that a service, its history or a run needs the bundle. It is never stored.
	InUse bool `json:"in_use,omitempty"`
}

// DigestPrefix starts the digest of every bundle and chunk.
const DigestPrefix = "sha256:"

// WantDigest describes a valid digest, for a [FieldError].
const WantDigest = `"sha256:" and 64 hex digits`

// ValidDigest reports whether s has the form of a digest.
func ValidDigest(s string) bool {
	digits, ok := strings.CutPrefix(s, DigestPrefix)
	return ok && validHex(digits, 64)
}

// ShortDigest returns the first twelve hex digits of a digest, for messages.
func ShortDigest(s string) string {
	s = strings.TrimPrefix(s, DigestPrefix)
	return s[:min(len(s), 12)]
}

// Validate checks the form of a bundle's record.
func (b *Bundle) Validate() error {
	var c fieldChecks
	check(&c, ValidDigest(b.Digest), "digest", b.Digest, WantDigest)
	check(&c, ValidDigest(b.Manifest), "manifest", b.Manifest, WantDigest)
	check(&c, b.Size >= 0, "size", b.Size, "0 or more")
	check(&c, b.Files >= 0, "files", b.Files, "0 or more")
	return c.err()
}

// The limits of one request about chunks.
const (
	MaxChunkQuery  = 8192    // digests in a [ChunkQuery]
	MaxChunkUpload = 8 << 20 // bytes in the body of POST /api/chunks
)

// ChunkQuery is the body of POST /api/chunks/missing.
type ChunkQuery struct {
	Chunks []string `json:"chunks"`
	// Size is how many bytes the client is about to send. A server without room for them refuses
	// the query.
	Size int64 `json:"size,omitempty"`
}

// MissingChunks answers a [ChunkQuery].
type MissingChunks struct {
	// Missing holds the positions in the query of the chunks that no server has.
	Missing []int `json:"missing"`
	// Room is how many more bytes the answering server accepts.
	Room int64 `json:"room"`
}

// StoreUsage describes one server's store of chunks after a cleanup.
type StoreUsage struct {
	Node  string `json:"node"` // its name
	Used  int64  `json:"used"`
	Quota int64  `json:"quota"`
	Freed int64  `json:"freed"`
}
