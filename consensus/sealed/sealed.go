// Package sealed keeps Go values in the state, as JSON that is encrypted with the cluster's secret.
package sealed

import (
	"context"
	"encoding/json"

	"github.com/tenement-fleet/tenement/consensus/state"
)

// Writer changes the sealed values of the state.
type Writer interface {
	PutSealed(ctx context.Context, s state.PutSealed) error
	DeleteSealed(ctx context.Context, name string, ifMatch uint64) error
}

// Values reads and writes sealed values by name.
type Values struct {
	State  Writer
	Seal   func(name string, plaintext []byte, ifMatch *uint64) state.PutSealed
	Unseal func(*state.Sealed) ([]byte, error)
}

// Load leaves into as it is if the state has no such value.
func (s Values) Load(v *state.View, name string, into any) error {
	value, ok := v.Sealed(name)
	if !ok {
		return nil
	}
	text, err := s.Unseal(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Store fails if the value has changed since v. The notes go into the history.
func (s Values) Store(ctx context.Context, v *state.View, name string, value any, notes ...state.Note) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	put := s.Seal(name, text, new(Revision(v, name)))
	put.Notes = notes
	return s.State.PutSealed(ctx, put)
}

// Delete fails if the value is missing, or has changed since v.
func (s Values) Delete(ctx context.Context, v *state.View, name string) error {
	return s.State.DeleteSealed(ctx, name, Revision(v, name))
}

// Revision returns the index of a value's last change; 0 if the state has no such value.
func Revision(v *state.View, name string) uint64 {
	if s, ok := v.Sealed(name); ok {
		return s.Revision
	}
	return 0
}
