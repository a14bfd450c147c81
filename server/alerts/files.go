package alerts

import (
	"context"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// declaration is a receiver as some servers' files have it.
type declaration struct {
	api.Receiver
	Files []string `json:"files"`
}

// allFiles returns the ids of all servers whose files have a receiver of this name.
func (r receiver) allFiles() []string {
	ids := slices.Clone(r.Files)
	for _, d := range r.Overruled {
		ids = append(ids, d.Files...)
	}
	return ids
}

// memberNames leaves out the servers that were removed.
func memberNames(v *state.View, ids []string) (names []string) {
	for _, id := range ids {
		if n, ok := v.Node(id); ok {
			names = append(names, n.Name)
		}
	}
	return names
}

// othersThan returns what the files of the other members declare, the last to be read at the end.
func (r receiver) othersThan(v *state.View, self string) (all []declaration) {
	for _, d := range append(slices.Clone(r.Overruled), declaration{r.Receiver, r.Files}) {
		d.Files = slices.DeleteFunc(slices.Clone(d.Files), func(id string) bool { _, member := v.Node(id); return id == self || !member })
		if len(d.Files) > 0 {
			all = append(all, d)
		}
	}
	return all
}

// Declare stores the receivers of this server's file, and removes those that no file declares any more.
// [Keeper.Run] tries again after a failure.
func (k *Keeper) Declare(ctx context.Context) {
	if k.cfg.Declared == nil {
		return
	}
	declared, err := k.cfg.Declared()
	if err == nil {
		err = k.declare(ctx, declared)
	}
	if err == nil {
		k.undeclared.Store(nil)
		return
	}
	why := err.Error()
	if len(declared) == 0 && api.CodeOf(err) == api.CodeUnavailable {
		why = "" // probably there is nothing to do
	}
	if was := k.undeclared.Swap(&why); why != "" && (was == nil || *was != why) {
		k.cfg.Logger.Warn("the file's receivers of alerts are not in effect yet", "error", err)
	}
}

func (k *Keeper) declare(ctx context.Context, declared []api.Receiver) error {
	if _, stale := k.cfg.State.Stale(); stale {
		return api.Errorf(api.CodeUnavailable, "there is no leader")
	}
	self, v := k.cfg.State.ID(), k.cfg.State.View()
	have, _ := k.receiversIn(v)
	if len(declared) == 0 && !slices.ContainsFunc(have, func(r receiver) bool { return slices.Contains(r.allFiles(), self) }) {
		return nil
	}
	actor := consensus.Actor{Node: self, Name: "tenement.toml of " + append(memberNames(v, []string{self}), "a server")[0]}
	ctx, cancel := context.WithTimeout(consensus.WithActor(ctx, actor), declareWait)
	defer cancel()
	err := k.change(ctx, func(v *state.View, all []receiver) ([]receiver, error) {
		have = slices.Clone(all)
		return withFile(v, all, self, declared)
	})
	for _, r := range declared {
		if i, ok := find(have, r.Name); ok && err == nil && have[i].Source == api.SourceAPI {
			k.cfg.Logger.Warn("the file replaces a receiver that 'ten alerts set' or Terraform has made", "receiver", r.Name)
		}
	}
	return err
}

// withFile returns the receivers after a server has read its file. It changes all.
func withFile(v *state.View, all []receiver, self string, declared []api.Receiver) (_ []receiver, err error) {
	for _, r := range slices.Clone(all) {
		if slices.Contains(r.allFiles(), self) && !slices.ContainsFunc(declared, func(d api.Receiver) bool { return d.Name == r.Name }) {
			if all, err = settle(v, all, r.Name, r.othersThan(v, self)); err != nil {
				return nil, err
			}
		}
	}
	for _, r := range declared {
		r.SetDefaults()
		r.Source = api.SourceFile
		var have receiver
		if i, ok := find(all, r.Name); ok {
			have = all[i]
		}
		if slices.Contains(have.Files, self) && same(&r, &have.Receiver) {
			continue
		}
		others, own := have.othersThan(v, self), declaration{r, []string{self}}
		if i := slices.IndexFunc(others, func(d declaration) bool { return same(&r, &d.Receiver) }); i >= 0 {
			own.Files = append(others[i].Files, self)
			others = slices.Delete(others, i, i+1)
		}
		if all, err = settle(v, all, r.Name, append(others, own)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// settle puts the last declaration of a receiver into effect. Without one it removes the receiver.
func settle(v *state.View, all []receiver, name string, declarations []declaration) ([]receiver, error) {
	i, _ := find(all, name)
	last := len(declarations) - 1
	if last < 0 {
		return slices.Delete(all, i, i+1), nil
	}
	all, err := put(all, declarations[last].Receiver, v.Index()+1)
	if err != nil {
		return nil, err
	}
	all[i].Files, all[i].Overruled = declarations[last].Files, append([]declaration(nil), declarations[:last]...)
	return all, nil
}
