package leader

import (
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

const (
	// shutdownDelay is how long nothing moves at first: whoever switches off one machine may be
	// about to switch off all.
	shutdownDelay = 2 * time.Second
	// shutdownSilence ends a shutdown once the node has not repeated it for this long.
	shutdownSilence = 20 * time.Second
)

// Shutdowns are the nodes whose machines are about to be off. These nodes say so themselves, again
// and again. Only the leader knows them; nodes tell the next leader as well.
type Shutdowns struct {
	// enough reports whether a majority of the cluster stays up without some nodes.
	enough func(without func(node string) bool) bool
	now    func() time.Time
	told   chan struct{} // has room for one; receives after each Begin and End

	mu    sync.Mutex
	nodes map[string]*shutdown
}

type shutdown struct {
	began, heard time.Time
	planned      bool // the leader has placed elsewhere what it can
	over         bool // the node has ended its programs
}

// NewShutdowns returns an empty set. enough reports whether a majority of the cluster stays up
// without the nodes for which its argument returns true.
func NewShutdowns(enough func(without func(node string) bool) bool, now func() time.Time) *Shutdowns {
	return &Shutdowns{enough: enough, now: now, told: make(chan struct{}, 1), nodes: make(map[string]*shutdown)}
}

// Begin notes that a node's machine is about to be off. It reports whether the node should go on
// running for a while, because instances are leaving it or are about to.
func (s *Shutdowns) Begin(v *state.View, node string) bool {
	defer s.tell()
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	one, ok := s.nodes[node]
	if !ok || one.over {
		one = &shutdown{began: now}
		s.nodes[node] = one
	}
	one.heard = now
	return s.majority() && (!one.planned || departing(v, node))
}

// End notes that nothing runs on a node any more. It reports whether the leader still has to deal
// with the instances that could not leave the node.
func (s *Shutdowns) End(node string) bool {
	defer s.tell()
	s.mu.Lock()
	defer s.mu.Unlock()
	one, ok := s.nodes[node]
	if ok {
		one.over = true
	}
	return ok
}

func (s *Shutdowns) tell() {
	select {
	case s.told <- struct{}{}:
	default:
	}
}

// majority reports whether enough nodes stay up. s.mu is held.
func (s *Shutdowns) majority() bool {
	return s.enough(func(node string) bool { return s.nodes[node] != nil })
}

// departing reports whether an instance is on its way from a node.
func departing(v *state.View, node string) bool {
	for i := range v.Moving() {
		if i.Node != node && (i.DataNode == node || i.Previous != nil && i.Previous.Node == node || i.Ending != nil && i.Ending.Node == node) {
			return true
		}
	}
	return false
}

// look returns the nodes that are to be emptied now, and those that are off. Instances that have
// not left the latter in time wait for them.
func (s *Shutdowns) look() (empty, off []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, enough := s.now(), s.majority()
	for id, one := range s.nodes {
		switch {
		case one.over || now.Sub(one.heard) > shutdownSilence:
			off = append(off, id)
		case enough && now.Sub(one.began) >= shutdownDelay:
			empty = append(empty, id)
		}
	}
	return empty, off
}

// done notes that the leader has dealt with the nodes that look returned.
func (s *Shutdowns) done(empty, off []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range empty {
		if one, ok := s.nodes[id]; ok {
			one.planned = true
		}
	}
	for _, id := range off {
		delete(s.nodes, id)
	}
}

func (s *Shutdowns) any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.nodes) > 0
}

// stayed returns the placements that make instances wait for the node with their data, which went
// off before all data had been copied.
func stayed(v *state.View, off []string) (out []state.Placement) {
	if len(off) == 0 {
		return nil
	}
	for i := range v.Moving() {
		home, ok := v.Node(i.DataNode)
		if !ok || !slices.Contains(off, home.ID) || i.Node == home.ID || home.Eligibility != api.EligibilityEligible {
			continue
		}
		if s, ok := v.Service(i.Service); ok && s.Persist() {
			why := home.Name + " went off before its data were copied: it waits for that server"
			out = append(out, state.Placement{Ref: i.Ref(), Node: home.ID, Generation: i.Generation + 1, Why: why})
		}
	}
	return out
}
