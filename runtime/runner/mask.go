package runner

import (
	"io"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// minSecret is the length from which a value is hidden. A shorter one would garble all text.
const minSecret = 4

// Mask passes output on without the secret values of a service, however they are split between writes.
type Mask struct {
	to      io.Writer
	secrets []string // the longest first: one may contain another
	held    string   // may be the beginning of a secret
}

// NewMask returns a mask that writes to w.
func NewMask(w io.Writer, s *api.Service) *Mask {
	m := &Mask{to: w}
	for _, name := range s.SecretEnv {
		if value := s.Env[name]; len(value) >= minSecret {
			m.secrets = append(m.secrets, value)
		}
	}
	slices.SortFunc(m.secrets, func(a, b string) int { return len(b) - len(a) })
	return m
}

// Write implements io.Writer.
func (m *Mask) Write(p []byte) (int, error) {
	m.held += string(p)
	return len(p), m.pass(true)
}

// Flush writes what is held back. It is for the end of the output.
func (m *Mask) Flush() { _ = m.pass(false) }

func (m *Mask) pass(more bool) error {
	var out []byte
	for m.held != "" {
		i := slices.IndexFunc(m.secrets, func(s string) bool { return strings.HasPrefix(m.held, s) || more && strings.HasPrefix(s, m.held) })
		if i < 0 {
			out, m.held = append(out, m.held[0]), m.held[1:]
		} else if rest, whole := strings.CutPrefix(m.held, m.secrets[i]); whole {
			out, m.held = append(out, "(hidden)"...), rest
		} else {
			break
		}
	}
	_, err := m.to.Write(out)
	return err
}
