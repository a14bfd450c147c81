package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// The bounds of a ledger. Logs replay by them: another value needs another state version.
const (
	keepEntries  = 100
	keepRequests = 16
	maxText      = 2000
)

// ledger is what the state remembers of a service's revisions. A service gets one with its first
// bundle or rollout, because members before state version 5 can't read it.
type ledger struct {
	Service string             `json:"service"`
	Entries []api.HistoryEntry `json:"entries,omitempty"`
	// Fates says, by [api.Service.Program], what became of each kept revision. A revision is
	// "previous" from its promotion on.
	Fates map[uint64]api.RevisionStatus `json:"fates,omitempty"`
	// Before holds, by id, the revision that an instance gets back if the rollout fails, where that
	// is not the promoted one.
	Before map[string]uint64 `json:"before,omitempty"`
	// Batch holds the ids of the instances that the last step has moved, until they were seen healthy.
	Batch []string `json:"batch,omitempty"`
	// Edited holds the variables that a Deploy has set or removed, with the value that was declared
	// for each then; nil for none.
	Edited   map[string]*string `json:"edited,omitempty"`
	Requests []request          `json:"requests,omitempty"`
	// FileImage is the image that a server's tenement.toml declared when a Deploy named another.
	FileImage string `json:"file_image,omitempty"`
	// FromFile says that a server's tenement.toml has caused the rollout.
	FromFile bool `json:"from_file,omitempty"`
	// NewBundle says that the rollout brings another bundle than the promoted revision has.
	NewBundle bool `json:"new_bundle,omitempty"`
}

// request is a command that has taken effect under a key, and the rollout that it left.
type request struct {
	Key     string `json:"key"`
	Rollout uint64 `json:"rollout,omitempty"`
}

// history returns the ledger of a service, or the one that it would begin with.
func (s *service) history() *ledger {
	if s.ledger != nil {
		return s.ledger
	}
	n := s.spec.Program()
	return &ledger{
		Service: s.spec.Name,
		Entries: []api.HistoryEntry{{Index: n, At: s.spec.UpdatedAt, Kind: api.HistoryRevision, Revision: n, Text: "declared"}},
		Fates:   map[uint64]api.RevisionStatus{n: api.RevisionPrevious},
	}
}

func (l *ledger) clone() ledger {
	c := *l
	c.Entries, c.Requests = slices.Clip(l.Entries), slices.Clip(l.Requests) // they only grow at the end
	c.Fates, c.Before, c.Edited = writable(l.Fates), writable(l.Before), writable(l.Edited)
	return c
}

// writable returns a copy of m that is not nil.
func writable[K comparable, V any](m map[K]V) map[K]V {
	c := make(map[K]V, len(m))
	maps.Copy(c, m)
	return c
}

func last[T any](all []T, n int) []T { return all[max(0, len(all)-n):] }

// note adds an entry about the newest revision.
func (d *draft) note(kind api.HistoryKind, text string) { d.noteOf(&d.spec, kind, text) }

func (d *draft) noteOf(s *api.Service, kind api.HistoryKind, text string) {
	e := api.HistoryEntry{Index: d.t.at, At: d.t.now, Kind: kind, Revision: s.Program(), Text: shortened(text)}
	if s.Rollout != nil {
		e.Rollout = s.Rollout.Revision
	}
	if kind == api.HistoryRevision || kind == api.HistoryRollback {
		e.Bundle = s.Bundle
	}
	d.Entries = last(append(d.Entries, e), keepEntries)
}

func shortened(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

// changes names what differs between the programs of two revisions. It tells no value of a variable.
func changes(old, s *api.Service) string {
	var parts, names []string
	add := func(differs bool, what string) {
		if differs {
			parts = append(parts, what)
		}
	}
	both := writable(old.Env)
	maps.Copy(both, s.Env)
	for _, k := range slices.Sorted(maps.Keys(both)) {
		if !equalPtr(valueOf(old.Env, k), valueOf(s.Env, k)) {
			names = append(names, k)
		}
	}
	add(old.Bundle != s.Bundle, "bundle "+cmp.Or(api.ShortDigest(s.Bundle), "removed"))
	add(old.Image != s.Image || s.Image != "" && s.Built != old.Built, "image "+cmp.Or(s.Image, "removed"))
	add(old.Build != s.Build, "build")
	add(old.Command != s.Command || !slices.Equal(old.Args, s.Args), "command")
	add(len(names) > 0, "env "+strings.Join(names, " "))
	rest := *s
	rest.Image = old.Image
	rest.Bundle, rest.Build, rest.Command, rest.Args, rest.Env = old.Bundle, old.Build, old.Command, old.Args, old.Env
	add(!rest.SameProgram(old), "settings")
	return strings.Join(parts, ", ")
}

// valueOf returns the value of a variable; nil if it is not set.
func valueOf(env map[string]string, name string) *string {
	if value, ok := env[name]; ok {
		return &value
	}
	return nil
}

// History returns the kept revisions of a service and its timeline. The Service in it has its secrets.
func (v *View) History(name string) (*api.History, bool) {
	s, ok := v.services.get(name)
	if !ok {
		return nil, false
	}
	l, promoted, instances := s.history(), s.at(0).Program(), map[uint64]int{}
	for i := range ofService(v.instances, name) {
		if counts(i) {
			instances[s.at(i.ServiceRevision).Program()]++
		}
	}
	byNumber := map[uint64]api.Revision{}
	for _, k := range s.all() {
		n := k.Program()
		r := api.Revision{Revision: n, Status: l.Fates[n], Bundle: k.Bundle, Image: k.Image, Built: k.Built, Instances: instances[n]}
		switch {
		case k == s.spec && k.Rollout != nil && k.Rollout.Phase != api.PhaseBack:
			r.Status = api.RevisionRolling
		case n == promoted:
			r.Status = api.RevisionPromoted
		}
		byNumber[n] = r
	}
	revisions := slices.SortedFunc(maps.Values(byNumber), func(a, b api.Revision) int { return cmp.Compare(a.Revision, b.Revision) })
	return &api.History{Service: s.spec, Revisions: revisions, Entries: slices.Clip(l.Entries)}, true
}

// Revisions returns a service as each of its kept revisions has it, with the secrets. The newest is last.
func (v *View) Revisions(name string) []*api.Service {
	s, ok := v.services.get(name)
	if !ok {
		return nil
	}
	return s.all()
}

// setLedger stores l, which must not be changed afterwards. It reports whether the service exists.
func (d *data) setLedger(l *ledger) bool {
	have, ok := d.services.get(l.Service)
	if ok {
		next := *have
		next.ledger = l
		d.services = d.services.put(&next)
	}
	return ok
}
