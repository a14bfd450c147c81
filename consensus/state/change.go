package state

import (
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// ReasonsVersion is the state version that Command.Actor, Placement.Why and PutSealed.Notes came with.
const ReasonsVersion = 5

// Change is a command that has had an effect. All of it is shared and must not be changed. The
// views have no Changed channel.
type Change struct {
	Command       *Command
	Before, After *View
	Events        []api.Event
}

// Observe has f called with every change that Apply makes, in order, before readers see it. A replay
// of the log calls f again. F must not wait. Observe must be called before the first Apply.
func (s *Store) Observe(f func(Change)) { s.observe = f }

// Timeline returns the entries that the change has added to the history of a service.
func (c Change) Timeline(service string) []api.HistoryEntry {
	s, ok := c.After.services.get(service)
	if !ok || s.ledger == nil {
		return nil
	}
	all := s.ledger.Entries
	first := len(all)
	for first > 0 && all[first-1].Index == c.After.index {
		first--
	}
	return slices.Clip(all[first:])
}

func (c *Command) hasReasons() bool {
	return c.Actor != "" || c.PutSealed != nil && len(c.PutSealed.Notes) > 0 ||
		c.Place != nil && slices.ContainsFunc(c.Place.Placements, func(p Placement) bool { return p.Why != "" })
}

// WithoutReasons returns a copy of placements that members before [ReasonsVersion] can read.
func WithoutReasons(placements []Placement) []Placement {
	out := slices.Clone(placements)
	for i := range out {
		out[i].Why = ""
	}
	return out
}
