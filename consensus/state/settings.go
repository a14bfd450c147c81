package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// DeclaredSettings are the settings that a file gives one of its instances, with sealed secrets.
type DeclaredSettings struct {
	Ref      api.Ref      `json:"ref"`
	Settings api.Settings `json:"settings"`
}

// Reseal replaces sealed variables of instances by the same values under a newer secret. It changes
// no revision, so it restarts nothing.
type Reseal struct {
	Values []Resealed `json:"values"`
}

// Resealed is one variable of a [Reseal]. It has no effect if the variable is not Old any more.
type Resealed struct {
	Ref  api.Ref `json:"ref"`
	Name string  `json:"name"`
	Old  string  `json:"old"`
	New  string  `json:"new"`
}

func (c *Reseal) apply(t *txn) (any, error) {
	for _, v := range c.Values {
		have, ok := t.instances.get(v.Ref)
		if !ok || have.Settings == nil || v.Old == "" || have.Settings.Sealed[v.Name] != v.Old {
			continue
		}
		if err := t.checkSealed(v.Ref, v.New); err != nil {
			return nil, err
		}
		i := *have
		i.Settings = have.Settings.Clone()
		i.Settings.Sealed[v.Name] = v.New
		t.storeInstance(&i)
	}
	return len(c.Values), nil
}

// checkSealed refuses a value that a rotation would leave unreadable, as [PutSealed] does. The
// sender learns the new secret within a moment.
func (t *txn) checkSealed(ref api.Ref, value string) error {
	if id, _, _ := strings.Cut(value, ":"); t.secret != nil && len(t.secret.IDs) > 0 && t.secret.IDs[0] != id {
		return api.Errorf(api.CodeUnavailable, "seal a variable of %s: the cluster's secret is being replaced: try again", ref)
	}
	return nil
}

// putWithSettings stores what a user has put. A put without settings keeps the stored ones.
func (t *txn) putWithSettings(i api.Instance) (*api.Instance, error) {
	var was *api.Settings
	have, exists := t.listed(i.Ref())
	if exists {
		was = have.Settings
	}
	var err error
	switch {
	case i.Settings == nil:
		i.Settings = was
	case exists && have.Fleet != "" && !i.Settings.Empty():
		err = api.Errorf(api.CodeConflict, "change settings of %s: it is a member of fleet %s:%s, and those are alike: change the service", i.Ref(), i.Service, have.Fleet)
	default:
		if i.Settings, err = t.nextSettings(i.Ref(), was, i.Settings, inFile(was)); err == nil {
			err = checkInFile(i.Ref(), was, i.Settings)
		}
	}
	if err != nil {
		return nil, err
	}
	return t.putInstance(i, i.DataNode == api.DataNone)
}

func inFile(s *api.Settings) []string {
	if s == nil {
		return nil
	}
	return s.InFile
}

// checkInFile refuses a change that tenement.toml would undo at the next start.
func checkInFile(ref api.Ref, was, next *api.Settings) error {
	declared := inFile(was)
	ofFile := func(s *api.Settings) *api.Settings {
		return s.Without(slices.DeleteFunc(s.Keys(), func(key string) bool { return slices.Contains(declared, key) }))
	}
	if len(declared) > 0 && !ofFile(was).Equal(ofFile(next)) {
		return api.Errorf(api.CodeConflict, "change settings of %s: tenement.toml declares %s: change that there", ref, strings.Join(declared, ", "))
	}
	return nil
}

// nextSettings returns the settings to store in the place of was. A secret variable without a value
// keeps the stored one.
func (t *txn) nextSettings(ref api.Ref, was, put *api.Settings, declared []string) (*api.Settings, error) {
	if put.Empty() {
		return nil, nil
	}
	old, next := cmp.Or(was, &api.Settings{}), put.Redacted().Clone()
	next.Sealed = nil
	if len(next.Env) == 0 {
		next.Env = nil
	}
	for _, name := range next.SecretEnv {
		value := cmp.Or(put.Sealed[name], old.Sealed[name])
		if value == "" {
			return nil, api.FieldErrors{{Field: "secret_env", Got: name, Want: "names that are in env, or that have a secret value in " + ref.String() + " already"}}
		}
		if err := t.checkSealed(ref, value); err != nil && value != old.Sealed[name] {
			return nil, err
		}
		if next.Sealed == nil {
			next.Sealed = map[string]string{}
		}
		next.Sealed[name] = value
	}
	next.InFile, next.Revision = old.InFile, old.Revision
	if !next.Equal(old) {
		next.Revision = t.at
	}
	next.InFile = declared
	return next, nil
}

// declaredSettings returns the settings of i once the file of a node has declared some, or none. The
// file removes only what it has declared itself.
func (t *txn) declaredSettings(i *api.Instance, node string, file *api.Settings) (*api.Settings, error) {
	if file == nil && len(inFile(i.Settings)) == 0 {
		return i.Settings, nil
	}
	rest := i.Settings
	if file != nil || i.SourceNode == node {
		rest = rest.Without(inFile(rest))
	}
	return t.nextSettings(i.Ref(), i.Settings, rest.With(file), file.Keys())
}
