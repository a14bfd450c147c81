// Package images keeps the logins and settings of the registries that images are pulled from. They are
// one sealed value of the state. The registry of the Terraform provider is package registry.
package images

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	sealedName    = "image-registries"
	maxRegistries = 32
	changeTries   = 2 * maxRegistries // Terraform writes many at once, and each round has a winner
	declareWait   = 2 * time.Second
)

// Registries is one node's way to the settings of registries. All fields are required.
type Registries struct {
	State  *consensus.Node
	Sealed sealed.Values
	Logger *slog.Logger
}

// registry is a registry as the state keeps it.
type registry struct {
	api.ImageRegistry
	// Files are the ids of the servers whose files declare it. The last file to be read wins.
	Files []string `json:"files,omitempty"`
}

func (r registry) shown() *api.ImageRegistry {
	r.Password = ""
	return &r.ImageRegistry
}

func (k *Registries) load(v *state.View) (all []registry, _ error) {
	if err := k.Sealed.Load(v, sealedName, &all); err != nil {
		return nil, api.Errorf(api.CodeConflict, "read the logins of registries: %w: log in again with 'ten registry login'", err)
	}
	return all, nil
}

func find(all []registry, host string) (int, bool) {
	return slices.BinarySearchFunc(all, host, func(r registry, host string) int { return cmp.Compare(r.Host, host) })
}

func notFound(host string) error {
	return api.Errorf(api.CodeNotFound, "registry %.100q has no login or settings: 'ten registry list' shows those that have", host)
}

// WithPasswords returns what a pull needs.
func (k *Registries) WithPasswords() (out []api.ImageRegistry, _ error) {
	all, err := k.load(k.State.View())
	for _, r := range all {
		out = append(out, r.ImageRegistry)
	}
	return out, err
}

// ImageRegistries implements httpapi.ImageRegistries.
func (k *Registries) ImageRegistries() ([]*api.ImageRegistry, error) {
	all, err := k.load(k.State.View())
	out := make([]*api.ImageRegistry, len(all))
	for i, r := range all {
		out[i] = r.shown()
	}
	return out, err
}

// ImageRegistry implements httpapi.ImageRegistries.
func (k *Registries) ImageRegistry(host string) (*api.ImageRegistry, error) {
	all, err := k.load(k.State.View())
	if i, ok := find(all, host); ok {
		return all[i].shown(), nil
	}
	return nil, cmp.Or(err, notFound(host))
}

// change stores what f makes of the registries. It replaces registries that can't be read.
func (k *Registries) change(ctx context.Context, f func(*state.View, []registry) ([]registry, error)) error {
	for range changeTries {
		v, err := k.State.ConsistentView(ctx)
		if err != nil {
			return err
		}
		have, _ := k.load(v)
		next, err := f(v, slices.Clone(have))
		if err != nil || len(next)+len(have) == 0 || reflect.DeepEqual(next, have) {
			return err
		}
		if err := v.Allows(&state.Command{PutBundle: &state.PutBundle{}}); err != nil { // an older member pulls nothing
			return err
		}
		if err = k.Sealed.Store(ctx, v, sealedName, next, notesOf(have, next)...); api.CodeOf(err) != api.CodeStaleRevision {
			return err
		}
	}
	return api.Errorf(api.CodeUnavailable, "change the registries: others keep changing them: try again")
}

// notesOf tells the history what has become of the registries.
func notesOf(before, after []registry) (notes []state.Note) {
	for _, r := range after {
		if i, ok := find(before, r.Host); !ok {
			notes = append(notes, state.Note{Kind: "created", Text: "settings of registry " + r.Host})
		} else if before[i].Revision != r.Revision {
			notes = append(notes, state.Note{Kind: "changed", Text: "settings of registry " + r.Host})
		}
	}
	for _, r := range before {
		if _, ok := find(after, r.Host); !ok {
			notes = append(notes, state.Note{Kind: "removed", Text: "settings of registry " + r.Host})
		}
	}
	return notes
}

// put returns the registries with r among them, and its place.
func put(all []registry, r api.ImageRegistry, revision uint64) (_ []registry, at int, _ error) {
	at, exists := find(all, r.Host)
	if !exists && len(all) >= maxRegistries {
		return nil, 0, api.Errorf(api.CodeConflict, "add registry %s: a cluster has at most %d: remove one with 'ten registry rm'", r.Host, maxRegistries)
	}
	if !exists {
		all = slices.Insert(all, at, registry{})
	}
	have := all[at].ImageRegistry
	if r.Password == "" && r.Username == have.Username {
		r.Password = have.Password
	}
	if err := r.Validate(); err != nil {
		return nil, 0, err
	}
	if r.Username != "" && r.Password == "" {
		return nil, 0, api.FieldErrors{{Field: "password", Want: "the password or token of " + r.Username}}
	}
	if r.Equal(&have) && r.Password == have.Password && r.Source == have.Source {
		return all, at, nil
	}
	if r.Revision, r.PasswordRevision = revision, have.PasswordRevision; r.Password != have.Password {
		r.PasswordRevision = revision
	}
	all[at].ImageRegistry = r
	return all, at, nil
}

// mayChange returns an error if a member's file declares the registry, or its revision is another.
func mayChange(v *state.View, host string, have registry, ifMatch *uint64) error {
	for _, id := range have.Files {
		if n, ok := v.Node(id); ok {
			return api.Errorf(api.CodeConflict, "change registry %s: the tenement.toml of %s declares it: change [registry.%[1]q] there and run 'ten reload'", host, n.Name)
		}
	}
	if ifMatch != nil && *ifMatch != have.Revision {
		return api.Errorf(api.CodeStaleRevision, "change registry %s: its revision is %d, not %d", host, have.Revision, *ifMatch)
	}
	return nil
}

// PutImageRegistry implements httpapi.ImageRegistries. It does not try the login.
func (k *Registries) PutImageRegistry(ctx context.Context, r api.ImageRegistry, ifMatch *uint64) (out *api.ImageRegistry, _ error) {
	r.Source = api.SourceAPI
	err := k.change(ctx, func(v *state.View, all []registry) ([]registry, error) {
		var have registry
		if i, ok := find(all, r.Host); ok {
			have = all[i]
		}
		all, i, err := put(all, r, v.Index()+1)
		if err != nil {
			return nil, err
		}
		if all[i].Files, out = nil, all[i].shown(); out.Revision == have.Revision {
			return all, nil
		}
		return all, mayChange(v, r.Host, have, ifMatch)
	})
	return out, err
}

// DeleteImageRegistry implements httpapi.ImageRegistries.
func (k *Registries) DeleteImageRegistry(ctx context.Context, host string, ifMatch *uint64) error {
	return k.change(ctx, func(v *state.View, all []registry) ([]registry, error) {
		i, ok := find(all, host)
		if !ok {
			return nil, notFound(host)
		}
		if err := mayChange(v, host, all[i], ifMatch); err != nil {
			return nil, err
		}
		return slices.Delete(all, i, i+1), nil
	})
}

// Declare stores the registries of this server's file, and removes those that no file declares any more.
func (k *Registries) Declare(ctx context.Context, declared []api.ImageRegistry) error {
	self, name := k.State.ID(), "a server"
	have, _ := k.load(k.State.View())
	if len(declared) == 0 && !slices.ContainsFunc(have, func(r registry) bool { return slices.Contains(r.Files, self) }) {
		return nil
	}
	if n, ok := k.State.View().Node(self); ok {
		name = n.Name
	}
	ctx, cancel := context.WithTimeout(consensus.WithActor(ctx, consensus.Actor{Node: self, Name: "tenement.toml of " + name}), declareWait)
	defer cancel()
	return k.change(ctx, func(v *state.View, all []registry) (_ []registry, err error) {
		for i := range all {
			all[i].Files = slices.DeleteFunc(slices.Clone(all[i].Files), func(id string) bool { _, member := v.Node(id); return id == self || !member })
		}
		for _, r := range declared {
			var i int
			r.Source = api.SourceFile
			if all, i, err = put(all, r, v.Index()+1); err != nil {
				return nil, err
			}
			all[i].Files = slices.Sorted(slices.Values(append(all[i].Files, self)))
		}
		return slices.DeleteFunc(all, func(r registry) bool { return r.Source == api.SourceFile && len(r.Files) == 0 }), nil
	})
}

// DeclareLater repeats a Declare that has failed, until it works or ctx ends.
func (k *Registries) DeclareLater(ctx context.Context, declared []api.ImageRegistry, err error) {
	k.Logger.Warn("the file's registries are not in effect yet", "error", err)
	for err != nil && within.Pause(ctx, declareWait) {
		err = k.Declare(ctx, declared)
	}
}
