package alerts

import (
	"cmp"
	"context"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// The names of the sealed values. Users write the receivers, and the leader a ledger for each.
const (
	sealedReceivers = "alert-receivers"
	ledgerPrefix    = "alert-ledger/"
)

const (
	maxReceivers = 32
	declareWait  = 2 * time.Second
	changeTries  = 2 * maxReceivers // Terraform writes many at once, and each round has a winner
)

// Owns reports whether a sealed value belongs to alerts.
func Owns(name string) bool { return name == sealedReceivers || strings.HasPrefix(name, ledgerPrefix) }

// receiver is a receiver as the state keeps it.
type receiver struct {
	api.Receiver
	// Audience is the revision since which the messages go to the same people.
	Audience uint64 `json:"audience"`
	// Files are the ids of the servers whose files declare it as it is.
	Files []string `json:"files,omitempty"`
	// Overruled are the other ways in which files declare it, the last to be read at the end.
	Overruled []declaration `json:"overruled,omitempty"`
	// Tested is when its audience last took a test message.
	Tested time.Time `json:"tested,omitzero"`
}

func (r receiver) wants(a api.Alert) bool {
	return (len(r.Kinds) == 0 || slices.Contains(r.Kinds, a.Kind)) && (len(r.Services) == 0 || slices.Contains(r.Services, a.Service))
}

// opened holds the receivers of one revision.
type opened struct {
	revision uint64
	all      []receiver
}

// receiversIn returns the receivers by name, with their secrets. The result is shared.
func (k *Keeper) receiversIn(v *state.View) ([]receiver, error) {
	o := &opened{revision: sealed.Revision(v, sealedReceivers)}
	if have := k.opened.Load(); have != nil && have.revision == o.revision {
		return have.all, nil
	}
	if err := k.cfg.Sealed.Load(v, sealedReceivers, &o.all); err != nil {
		return nil, api.Errorf(api.CodeConflict, "read the receivers of alerts: %w: set them again with 'ten alerts set'", err)
	}
	k.opened.Store(o)
	return o.all, nil
}

func find(all []receiver, name string) (int, bool) {
	return slices.BinarySearchFunc(all, name, func(r receiver, name string) int { return cmp.Compare(r.Name, name) })
}

func notFound(name string) error {
	return api.Errorf(api.CodeNotFound, "there is no receiver %s: 'ten alerts' lists them", name)
}

func (k *Keeper) receiverIn(v *state.View, name string) (receiver, error) {
	all, err := k.receiversIn(v)
	if i, ok := find(all, name); ok {
		return all[i], nil
	}
	return receiver{}, cmp.Or(err, notFound(name))
}

func (k *Keeper) shown(v *state.View, r receiver) *api.Receiver {
	out := r.Receiver
	out.Secrets, out.Status = api.ReceiverSecrets{}, k.ledgerIn(v, r).Status
	out.Status.TestedAt, out.DeclaredBy, out.Warnings = r.Tested, memberNames(v, r.Files), r.warnings(v)
	return &out
}

// Receivers implements httpapi.Receivers.
func (k *Keeper) Receivers() ([]*api.Receiver, error) {
	v := k.cfg.State.View()
	all, err := k.receiversIn(v)
	out := make([]*api.Receiver, len(all))
	for i, r := range all {
		out[i] = k.shown(v, r)
	}
	return out, err
}

// Receiver implements httpapi.Receivers.
func (k *Keeper) Receiver(name string) (*api.Receiver, error) {
	v := k.cfg.State.View()
	r, err := k.receiverIn(v, name)
	if err != nil {
		return nil, err
	}
	return k.shown(v, r), nil
}

// change stores what f makes of a copy of the receivers. It replaces receivers that can't be read.
func (k *Keeper) change(ctx context.Context, f func(*state.View, []receiver) ([]receiver, error)) error {
	for range changeTries {
		v, err := k.cfg.State.ConsistentView(ctx)
		if err != nil {
			return err
		}
		have, _ := k.receiversIn(v)
		next, err := f(v, slices.Clone(have))
		if err != nil || len(next)+len(have) == 0 || reflect.DeepEqual(next, have) {
			return err
		}
		// An older leader would store the receivers and tell them nothing.
		if err := v.Allows(&state.Command{DeleteSealed: &state.DeleteSealed{}}); err != nil {
			return err
		}
		by, notes := ctx, notesOf(have, next)
		if len(notes) == 0 { // bookkeeping has no actor, and so makes no record
			by = k.asNode(ctx)
		}
		if err = k.cfg.Sealed.Store(by, v, sealedReceivers, next, notes...); api.CodeOf(err) == api.CodeStaleRevision {
			continue
		}
		for _, r := range have {
			if _, stays := find(next, r.Name); !stays && err == nil {
				_ = k.cfg.Sealed.Delete(k.asNode(ctx), k.cfg.State.View(), ledgerPrefix+r.Name) // one that stays is of another audience
			}
		}
		return err
	}
	return api.Errorf(api.CodeUnavailable, "change the receivers of alerts: others keep changing them: try again")
}

// put returns the receivers with r among them.
func put(all []receiver, r api.Receiver, revision uint64) ([]receiver, error) {
	i, exists := find(all, r.Name)
	if !exists && len(all) >= maxReceivers {
		return nil, api.Errorf(api.CodeConflict, "add receiver %s: a cluster has at most %d: remove one with 'ten alerts rm'", r.Name, maxReceivers)
	}
	if !exists {
		all = slices.Insert(all, i, receiver{})
	}
	have := all[i]
	r.SetDefaults()
	if r.Source != api.SourceFile { // a file says everything
		r.Secrets = keptSecrets(r, have.Receiver)
	}
	if err := cmp.Or(r.Validate(), r.ValidateSecrets()); err != nil {
		return nil, err
	}
	if exists && same(&r, &have.Receiver) && r.Source == have.Source {
		return all, nil
	}
	if !exists || r.Type != have.Type || r.Secrets.URL != have.Secrets.URL || !slices.Equal(r.To, have.To) {
		all[i].Audience, all[i].Tested = revision, time.Time{}
	}
	u, err := url.Parse(r.Secrets.URL)
	if err != nil {
		return nil, errBadURL
	}
	r.Host, r.Revision, r.Status = u.Host, revision, api.ReceiverStatus{}
	r.SecretsRevision, r.DeclaredBy, r.Warnings = have.SecretsRevision, nil, nil
	if r.Secrets != have.Secrets {
		r.SecretsRevision = revision
	}
	all[i].Receiver = r
	return all, nil
}

// same reports whether two receivers have the same settings and secrets.
func same(a, b *api.Receiver) bool { return a.Equal(b) && a.Secrets == b.Secrets }

// keptSecrets completes the secrets of a put. A stored password never goes to another URL.
func keptSecrets(r, have api.Receiver) api.ReceiverSecrets {
	s := r.Secrets
	if s.URL == "" && r.Type == have.Type {
		s.URL = have.Secrets.URL
	}
	if s.Password == "" && s.URL == have.Secrets.URL {
		s.Password = have.Secrets.Password
	}
	return s
}

// mayChange returns an error if a member's file declares the receiver, or its revision is another.
func mayChange(v *state.View, name string, have receiver, ifMatch *uint64) error {
	if names := memberNames(v, have.allFiles()); len(names) > 0 {
		return api.Errorf(api.CodeConflict, "change receiver %s: the tenement.toml of %s declares it: change [alert.%[1]s] there and run 'ten reload'", name, names[0])
	}
	if ifMatch != nil && *ifMatch != have.Revision {
		return api.Errorf(api.CodeStaleRevision, "change receiver %s: its revision is %d, not %d", name, have.Revision, *ifMatch)
	}
	return nil
}

// PutReceiver implements httpapi.Receivers. It sends nothing.
func (k *Keeper) PutReceiver(ctx context.Context, r api.Receiver, ifMatch *uint64) (*api.Receiver, error) {
	r.Source = api.SourceAPI
	var stored receiver
	err := k.change(ctx, func(v *state.View, all []receiver) ([]receiver, error) {
		have, _ := k.receiverIn(v, r.Name)
		all, err := put(all, r, v.Index()+1)
		if err != nil {
			return nil, err
		}
		i, _ := find(all, r.Name)
		all[i].Files, all[i].Overruled = nil, nil
		if stored = all[i]; stored.Revision == have.Revision {
			return all, nil
		}
		return all, mayChange(v, r.Name, have, ifMatch)
	})
	if err != nil {
		return nil, err
	}
	return k.shown(k.cfg.State.View(), stored), nil
}

// DeleteReceiver implements httpapi.Receivers.
func (k *Keeper) DeleteReceiver(ctx context.Context, name string, ifMatch *uint64) error {
	return k.change(ctx, func(v *state.View, all []receiver) ([]receiver, error) {
		i, ok := find(all, name)
		if !ok {
			return nil, notFound(name)
		}
		if err := mayChange(v, name, all[i], ifMatch); err != nil {
			return nil, err
		}
		return slices.Delete(all, i, i+1), nil
	})
}

// TestReceiver implements httpapi.Receivers. The message comes from this server, and needs no leader.
func (k *Keeper) TestReceiver(ctx context.Context, name string) error {
	v := k.cfg.State.View()
	r, err := k.receiverIn(v, name)
	if api.CodeOf(err) == api.CodeNotFound { // another server may just have stored it
		if v, newErr := k.cfg.State.ConsistentView(ctx); newErr == nil {
			r, err = k.receiverIn(v, name)
		}
	}
	if err != nil {
		return err
	}
	now := k.cfg.Now()
	test := api.Alert{Kind: kindTest, Summary: "this is a test of receiver " + name + "; nothing is wrong", Since: now.UTC()}
	if err := k.send(ctx, r, message{Started: []entry{{Alert: test}}, At: now}); err != nil {
		return api.Errorf(api.CodeFailed, "send a test to %s: %w", name, err)
	}
	k.noteTest(ctx, r, now)
	return nil
}

// noteTest stores that a receiver has taken a test message. The test has worked even if this fails.
func (k *Keeper) noteTest(ctx context.Context, tested receiver, at time.Time) {
	if _, stale := k.cfg.State.Stale(); stale {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, declareWait)
	defer cancel()
	err := k.change(ctx, func(_ *state.View, all []receiver) ([]receiver, error) {
		if i, ok := find(all, tested.Name); ok && all[i].Audience == tested.Audience {
			all[i].Tested = at.UTC()
		}
		return all, nil
	})
	if err != nil {
		k.cfg.Logger.Warn("the time of a receiver's test is not stored", "receiver", tested.Name, "error", err)
	}
}
