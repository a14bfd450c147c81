package state

import (
	"bytes"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Sealed is a value that the state keeps but can't read. Whoever put it here encrypted it
// under a secret of the cluster.
type Sealed struct {
	Name  string `json:"name"`
	Value []byte `json:"value"`
	// SecretID names the secret that opens the value.
	SecretID  string    `json:"secret_id"`
	Revision  uint64    `json:"revision,omitempty"`
	UpdatedAt time.Time `json:"updated_at,omitzero"`
}

// PutSealed creates or replaces a sealed value. While the cluster's secret is replaced, the
// value must be sealed with the secret to use. So once that is the new one, and the leader has
// sealed the existing values again, nothing needs the old one.
type PutSealed struct {
	Name     string  `json:"name"`
	Value    []byte  `json:"value"`
	SecretID string  `json:"secret_id"`
	IfMatch  *uint64 `json:"if_match,omitempty"`
	// Notes say what has changed in the value, for [Change]. The state does not keep them.
	Notes []Note `json:"notes,omitempty"`
}

// Note tells of one thing in a sealed value. It is not encrypted, so it must hold no secret.
type Note struct {
	Kind string `json:"kind"` // "created", "changed" or "removed"
	Text string `json:"text"`
}

func (c *PutSealed) apply(t *txn) (any, error) {
	if c.Name == "" || c.SecretID == "" {
		return nil, noKey("sealed.name or sealed.secret_id")
	}
	have, exists := t.sealed.get(c.Name)
	var revision uint64
	if exists {
		revision = have.Revision
	}
	if err := match(c.IfMatch, revision, "sealed value", c.Name); err != nil {
		return nil, err
	}
	if t.secret != nil && len(t.secret.IDs) > 0 && t.secret.IDs[0] != c.SecretID {
		return nil, api.Errorf(api.CodeConflict, "put sealed value %s: it is sealed with the secret %s, the one to use is %s", c.Name, c.SecretID, t.secret.IDs[0])
	}
	if exists && have.SecretID == c.SecretID && bytes.Equal(have.Value, c.Value) {
		return have, nil
	}
	s := &Sealed{Name: c.Name, Value: c.Value, SecretID: c.SecretID, Revision: t.at, UpdatedAt: t.now}
	t.sealed = t.sealed.put(s)
	t.changed = true
	return s, nil
}

// DeleteSealed removes a sealed value, if it is at that revision.
type DeleteSealed struct {
	Name    string `json:"name"`
	IfMatch uint64 `json:"if_match"`
}

func (c *DeleteSealed) apply(t *txn) (any, error) {
	have, ok := t.sealed.get(c.Name)
	if !ok {
		return nil, notFound("sealed value", c.Name)
	}
	if err := match(&c.IfMatch, have.Revision, "sealed value", c.Name); err != nil {
		return nil, err
	}
	t.sealed, t.changed = t.sealed.delete(c.Name), true
	return have, nil
}

// CertificateEnding makes an event and changes nothing. The state can't read certificates itself.
type CertificateEnding struct {
	Certificate api.TLSCertificate `json:"certificate"`
}

func (c *CertificateEnding) apply(t *txn) (any, error) {
	if len(c.Certificate.Names) == 0 {
		return nil, noKey("certificate.names")
	}
	t.emit(api.Event{Type: api.EventCertificateEnding, Key: c.Certificate.Names[0], Certificate: new(c.Certificate)})
	return nil, nil
}
