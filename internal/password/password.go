// Package password makes and checks the slow hashes of passwords that people choose.
package password

import (
	"fmt"

	"golang.org/x/crypto/bcrypt"
)

// Hash returns a bcrypt hash with a new salt. The hash names its own cost, so a later build may
// raise the cost. bcrypt needs 4 KB of memory, which suits small servers.
func Hash(password string) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return "", fmt.Errorf("hash password: %w", err)
	}
	return string(hash), nil
}

// Matches reports whether hash was made of password. bcrypt reads only the first 72 bytes, so the
// caller refuses longer passwords.
func Matches(hash, password string) bool {
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
}
