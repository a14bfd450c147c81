package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
)

const (
	secretPrefix = "ten_"
	tokenIDBytes = 6  // 12 hex digits
	secretBytes  = 32 // 256 bits, 43 characters of base64url
	secretLen    = len(secretPrefix) + 2*tokenIDBytes + 1 + 43
)

// NewSecret makes a credential: the secret for its holder, and the id and SHA-256 for a [Token].
// Rand is a source of random bytes, crypto/rand.Reader outside of tests.
func NewSecret(rand io.Reader) (secret, id string, hash [32]byte, err error) {
	var b [tokenIDBytes + secretBytes]byte
	if _, err := io.ReadFull(rand, b[:]); err != nil {
		return "", "", hash, fmt.Errorf("make token: %w", err)
	}
	id = hex.EncodeToString(b[:tokenIDBytes])
	secret = secretPrefix + id + "_" + base64.RawURLEncoding.EncodeToString(b[tokenIDBytes:])
	return secret, id, sha256.Sum256([]byte(secret)), nil
}

// ParseSecret returns the id of the [Token] that a secret belongs to, and the SHA-256 of the whole
// secret, to be compared in constant time. The error for malformed text is an *Error with
// CodeUnauthenticated. It does not repeat the text.
func ParseSecret(secret string) (id string, hash [32]byte, err error) {
	bad := Errorf(CodeUnauthenticated, "token is not of the form ten_…")
	if len(secret) != secretLen || !strings.HasPrefix(secret, secretPrefix) {
		return "", hash, bad
	}
	id = secret[len(secretPrefix) : len(secretPrefix)+2*tokenIDBytes]
	rest := secret[len(secretPrefix)+len(id):]
	if !validHex(id, 2*tokenIDBytes) || rest[0] != '_' {
		return "", hash, bad
	}
	// 43 characters hold 2 bits more than 256. Strict wants them to be zero, so that a credential
	// has only one text.
	if raw, err := base64.RawURLEncoding.Strict().DecodeString(rest[1:]); err != nil || len(raw) != secretBytes {
		return "", hash, bad
	}
	return id, sha256.Sum256([]byte(secret)), nil
}
