package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Actor is on whose behalf a command is proposed, for the leader to authorise again.
type Actor struct {
	TokenID string   `json:"token_id,omitempty"`
	Role    api.Role `json:"role,omitempty"`
	Tenant  string   `json:"tenant,omitempty"`
	// Node is the id of the node that acts by itself, or through whose local socket a
	// person does. It must be the node that forwards.
	Node string `json:"node,omitempty"`
	// Name is what the history calls the person behind it. It grants nothing.
	Name string `json:"name,omitempty"`
}

// Forwarded is a command on its way to the leader.
type Forwarded struct {
	Command json.RawMessage `json:"command"`
	Actor   Actor           `json:"actor,omitzero"`
}

// ForwardResult is what became of a [Forwarded].
type ForwardResult struct {
	Index uint64 `json:"index,omitempty"`
	// Object is the object that resulted; Kind says of what kind it is.
	Kind   string          `json:"kind,omitempty"`
	Object json.RawMessage `json:"object,omitempty"`
	Error  *ForwardError   `json:"error,omitempty"`
}

// ForwardError is an error on its way back.
type ForwardError struct {
	Code       api.Code         `json:"code"`
	Message    string           `json:"message"`
	Fields     []api.FieldError `json:"fields,omitempty"`
	RetryAfter api.Duration     `json:"retry_after,omitempty"`
	// Bare is set when it was [api.FieldErrors] and no [api.Error].
	Bare bool `json:"bare,omitempty"`
	// Again is set when the command certainly had no effect and may have one at the next
	// leader.
	Again bool `json:"again,omitempty"`
}

// decodeCommand reads a command as strictly as the state does.
func decodeCommand(b []byte) (*state.Command, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	var c state.Command
	if err := d.Decode(&c); err != nil {
		return nil, fmt.Errorf("decode command: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("decode command: something follows its end")
	}
	if !c.Valid() {
		return nil, errors.New("decode command: want exactly one operation")
	}
	return &c, nil
}

// kinds are the types of a result's object, by their names between servers.
var kinds = map[string]reflect.Type{
	"service":    reflect.TypeFor[*api.Service](),
	"instance":   reflect.TypeFor[*api.Instance](),
	"fleet":      reflect.TypeFor[*api.Fleet](),
	"route":      reflect.TypeFor[*api.Route](),
	"routes":     reflect.TypeFor[[]*api.Route](),
	"node":       reflect.TypeFor[*api.Node](),
	"token":      reflect.TypeFor[*api.Token](),
	"join_token": reflect.TypeFor[*api.JoinToken](),
	"secret":     reflect.TypeFor[*state.Secret](),
	"bundle":     reflect.TypeFor[*api.Bundle](),
	"run":        reflect.TypeFor[*api.Run](),
	"count":      reflect.TypeFor[int](),
	"text":       reflect.TypeFor[string](),
}

func encodeResult(res state.Result, err error) ForwardResult {
	out := ForwardResult{Index: res.Index}
	if err == nil && res.Object != nil {
		for kind, t := range kinds {
			if t == reflect.TypeOf(res.Object) {
				out.Kind = kind
				out.Object, err = json.Marshal(res.Object)
			}
		}
	}
	if err != nil {
		return ForwardResult{Index: res.Index, Error: encodeError(err)}
	}
	return out
}

func encodeError(err error) *ForwardError {
	out := &ForwardError{Code: api.CodeOf(err), Message: err.Error(), Fields: api.FieldsOf(err)}
	// A leader that closes refuses only what Raft was never given.
	out.Again = neverHappened(err) || errors.Is(err, errClosing)
	if e, ok := errors.AsType[*api.Error](err); ok {
		out.RetryAfter = e.RetryAfter
	} else {
		out.Bare = len(out.Fields) > 0
	}
	return out
}

// decode returns what the leader's answer means. A newer leader may answer with an object of an
// unknown kind, to a command of which this node wants none.
func (r *ForwardResult) decode() (state.Result, error) {
	res := state.Result{Index: r.Index}
	if r.Error != nil {
		return res, r.Error.decode()
	}
	t, ok := kinds[r.Kind]
	if !ok {
		return res, nil
	}
	object := reflect.New(t)
	err := json.Unmarshal(r.Object, object.Interface())
	if err == nil && string(r.Object) == "null" {
		err = errors.New("it has no object")
	}
	if err != nil {
		return res, api.Errorf(api.CodeInternal, "read the leader's answer: %w", err)
	}
	res.Object = object.Elem().Interface()
	return res, nil
}

func (e *ForwardError) decode() error {
	if e.Bare && len(e.Fields) > 0 {
		return api.FieldErrors(e.Fields)
	}
	out := &api.Error{Code: e.Code, Message: e.Message, Fields: e.Fields, RetryAfter: e.RetryAfter}
	if e.Again {
		return &againError{out}
	}
	return out
}

// againError is an error of another node that [neverHappened] recognises.
type againError struct{ err *api.Error }

// Error implements error.
func (e *againError) Error() string { return e.err.Message }

// Unwrap exposes both to errors.Is and errors.As.
func (e *againError) Unwrap() []error { return []error{e.err, ErrNotLeader} }
