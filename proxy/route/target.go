package route

import (
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// State is the state of an instance's gate.
type State uint8

// The states of a gate.
const (
	Asleep State = iota // the next request wakes it
	Open                // requests flow
	Down                // crashed, starting or unhealthy: its own requests wait, weighted ones go elsewhere
	Held                // desired = stopped: requests are refused
)

// String returns the state's name.
func (s State) String() string {
	return [...]string{"asleep", "open", "down", "held"}[s]
}

// The gate word has the number of open requests, the state, a flag for a drain that waits until the number is
// zero, and a count of all claims. So if the word is the same at two reads, nothing was claimed in between.
const (
	countMask  = 1<<24 - 1
	stateShift = 24
	stateMask  = 3 << stateShift
	drainFlag  = 1 << 26
	claimShift = 27
	claimOne   = 1<<claimShift | 1 // one more claim made, one more open
)

func wordState(w uint64) State { return State(w & stateMask >> stateShift) }

// Target is one instance as the proxy sees it. There may be 100,000 sleeping ones in memory, so it holds only
// what every instance needs. The rest is in the [Backend] of a running one.
type Target struct {
	id       string
	service  *Service
	word     atomic.Uint64                // the gate
	ended    atomic.Int64                 // when a request last ended or the gate last opened, since the router's base
	instance atomic.Pointer[api.Instance] // nil: not declared, or not any more
	backend  atomic.Pointer[Backend]      // nil unless the gate is open
	served   atomic.Uint64                // see CountServed
	took     atomic.Int64
	counts   targetCounts
}

func (t *Target) key() string { return t.id }

// Ref returns the instance's name.
func (t *Target) Ref() api.Ref { return api.Ref{Service: t.service.name, ID: t.id} }

// Service returns the service of the instance.
func (t *Target) Service() *Service { return t.service }

// State returns what happens to requests for the instance at this moment. That is the gate's state, corrected
// by declarations that the agent may not have acted upon yet. An instance that is desired to be stopped, or not
// declared any more, is held at once. One whose gate is still held, but that is not to be stopped any more,
// counts as asleep.
func (t *Target) State() State {
	inst := t.instance.Load()
	if !routable(inst) {
		return Held
	}
	if id, remote := t.remote(inst); remote {
		return t.remoteState(id)
	}
	if s := wordState(t.word.Load()); s != Held {
		return s
	}
	return Asleep
}

func routable(inst *api.Instance) bool {
	return inst != nil && inst.Desired != api.DesiredStopped
}

// InFlight returns the number of open requests that go to the instance on this node.
func (t *Target) InFlight() int { return int(t.word.Load() & countMask) }

// Declared reports whether the instance still exists.
func (t *Target) Declared() bool { return t.instance.Load() != nil }

// Claim opens a request. While it is open the instance is not put to sleep, and a drain waits for it. A request
// for another node is counted there, not here. Claim fails unless the state is [Open]. Every successful Claim
// must be followed by one Release.
func (t *Target) Claim() (*Backend, bool) {
	for {
		inst := t.instance.Load()
		if !routable(inst) {
			break
		}
		if id, remote := t.remote(inst); remote {
			b := t.service.router.peer(id).open()
			return b, b != nil
		}
		w := t.word.Load()
		if wordState(w) != Open {
			return nil, false
		}
		if !t.word.CompareAndSwap(w, w+claimOne) {
			continue
		}
		if b := t.backend.Load(); b != nil {
			return b, true
		}
		t.unclaim() // closed since, and the backend is gone already
		break
	}
	return nil, false
}

// Release ends, at the time now, a request that claimed b.
func (t *Target) Release(b *Backend, now time.Time) {
	if b.Peer != nil {
		return
	}
	t.ended.Store(t.service.router.since(now))
	t.unclaim()
}

func (t *Target) unclaim() {
	if w := t.word.Add(^uint64(0)); w&countMask == 0 && w&drainFlag != 0 {
		t.service.router.drained(t)
	}
}

// MigrationTime returns how much longer than a start the instance may take, because its data may have to
// follow a new revision first.
func (t *Target) MigrationTime() time.Duration {
	spec, inst := t.service.Spec(), t.instance.Load()
	if spec == nil || inst == nil || !spec.HasBundle() && spec.Migrate == "" {
		return 0
	}
	if o := inst.Observed; spec.Rollout == nil && o != nil && o.ServiceRevision >= spec.Program() && o.State != api.StateStarting {
		return 0
	}
	if rules := spec.RolloutRules; rules != nil && rules.Timeout > 0 {
		return rules.Timeout.Std()
	}
	return api.DefaultRolloutTimeout.Std()
}

// retired reports whether only stored routes still lead to the instance.
func (t *Target) retired() bool {
	inst := t.instance.Load()
	return inst != nil && inst.RetiredAt != nil
}

// setState moves the gate to s.
func (t *Target) setState(s State) {
	for {
		w := t.word.Load()
		if t.word.CompareAndSwap(w, w&^stateMask|uint64(s)<<stateShift) {
			return
		}
	}
}

// forgettable reports whether the target can be forgotten: it is not declared, the agent has closed its gate,
// and no request is open.
func (t *Target) forgettable() bool {
	w := t.word.Load()
	return !t.Declared() && wordState(w) != Open && w&countMask == 0
}

// shut moves the gate to a closed state. Open requests go on with their backend.
func (t *Target) shut(s State) {
	t.setState(s)
	t.retire()
}

func (t *Target) retire() {
	if b := t.backend.Swap(nil); b != nil {
		b.close()
	}
}

// tryClose puts an idle gate to sleep; otherwise it returns how long to wait.
func (t *Target) tryClose(idle time.Duration) (wait time.Duration, closed bool) {
	w := t.word.Load()
	switch {
	case wordState(w) == Asleep:
		return 0, true
	case wordState(w) != Open || w&countMask != 0:
		return idle, false
	}
	r := t.service.router
	if quiet := time.Duration(r.since(r.now()) - t.ended.Load()); quiet < idle {
		return idle - quiet, false
	}
	// If the word is unchanged nothing was claimed since it was read, so ended was the end of the last
	// request.
	if !t.word.CompareAndSwap(w, w&^stateMask|uint64(Asleep)<<stateShift) {
		return idle, false
	}
	t.retire()
	return 0, true
}

// share returns the target's weight in its service's weighted traffic, 0 to leave it out, and the fleet with
// which it shares that weight.
func (t *Target) share() (weight uint64, fleet string) {
	inst := t.instance.Load()
	switch {
	case inst == nil || inst.Desired != api.DesiredRunning:
		return 0, ""
	case inst.RetiredAt != nil: // only stored routes lead to it
		return 0, inst.Fleet
	default:
		return uint64(max(0, inst.EffectiveWeight())), inst.Fleet
	}
}
