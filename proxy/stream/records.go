package stream

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// A record is its length in two bytes, and that many bytes sealed with AES-256-GCM. Its number is the
// nonce. An empty record ends its direction.
const (
	recordHead = 2
	recordTag  = 16
	maxRecord  = 32 << 10
	// keyShift changes the key every 2²⁰ records, well within what RFC 8446, 5.5 allows for one.
	keyShift = 20
	// SecretSize is the length of a stream's secret.
	SecretSize = 32
)

var errRecord = errors.New("read from another server: a record is damaged")

// Records protects a stream between two servers. Unlike the state of TLS, its state can be handed to
// another process.
type Records struct {
	Secret []byte `json:"secret"`
	// Dialled says that this server has made the connection. Each direction has its own keys.
	Dialled  bool    `json:"dialled,omitempty"`
	Sent     counter `json:"sent"`
	Received counter `json:"received"`
	// Partial is the start of the next record.
	Partial []byte `json:"partial,omitempty"`
}

// counter numbers the records of one direction.
type counter struct {
	Next  uint64 `json:"next"`
	aead  cipher.AEAD
	nonce [12]byte
}

// NewSecret returns the secret for one stream. It must travel to the other server within TLS.
func NewSecret() []byte {
	secret := make([]byte, SecretSize)
	_, _ = rand.Read(secret) // never fails
	return secret
}

// step returns the cipher and the nonce of the next record.
func (c *counter) step(secret []byte, byDialler bool) (cipher.AEAD, []byte) {
	if c.aead == nil || c.Next%(1<<keyShift) == 0 {
		// None of these fails with the sizes given.
		key, _ := hkdf.Expand(sha256.New, secret, fmt.Sprintf("tenement stream %t %d", byDialler, c.Next>>keyShift), 32)
		block, _ := aes.NewCipher(key)
		c.aead, _ = cipher.NewGCM(block)
	}
	binary.BigEndian.PutUint64(c.nonce[4:], c.Next)
	c.Next++
	return c.aead, c.nonce[:]
}

// seal makes a record in place. The bytes follow room for the head, and buf has capacity for the tag.
func (r *Records) seal(buf []byte) []byte {
	binary.BigEndian.PutUint16(buf, uint16(len(buf)-recordHead))
	aead, nonce := r.Sent.step(r.Secret, r.Dialled)
	aead.Seal(buf[recordHead:recordHead], nonce, buf[recordHead:], buf[:recordHead])
	return buf[:len(buf)+recordTag]
}

// sealAll returns the records for any number of bytes.
func (r *Records) sealAll(p []byte) (out []byte) {
	for piece := range slices.Chunk(p, maxRecord) {
		out = append(out, r.seal(append(make([]byte, recordHead, recordHead+len(piece)+recordTag), piece...))...)
	}
	return out
}

// open returns the content of the whole records in buf, which it overwrites. buf begins with room for
// Partial.
func (r *Records) open(buf []byte) (out []byte, eof bool, err error) {
	copy(buf, r.Partial)
	out = buf[:0]
	for len(buf) >= recordHead && !eof {
		size := int(binary.BigEndian.Uint16(buf))
		if size > maxRecord {
			return nil, false, errRecord
		}
		whole := recordHead + size + recordTag
		if len(buf) < whole {
			break
		}
		aead, nonce := r.Received.step(r.Secret, !r.Dialled)
		content, err := aead.Open(buf[recordHead:recordHead], nonce, buf[recordHead:whole], buf[:recordHead])
		if err != nil {
			return nil, false, errRecord
		}
		out, buf, eof = append(out, content...), buf[whole:], size == 0
	}
	if r.Partial = append(r.Partial[:0], buf...); len(buf) == 0 {
		r.Partial = nil // an idle stream keeps no buffer
	}
	return out, eof, nil
}
