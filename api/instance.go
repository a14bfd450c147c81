package api

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// State is where an instance stands in its life, as its owning node last saw it.
type State string

// The states of an instance.
const (
	StatePending   State = "pending"   // placed, nothing done yet
	StateStarting  State = "starting"  // the program runs, but does not accept connections yet
	StateRunning   State = "running"   // accepts connections; see Observed.Healthy
	StateDegraded  State = "degraded"  // 1 or 2 health checks failed in a row; still served
	StateUnhealthy State = "unhealthy" // 3 failed; about to be restarted
	StateBackoff   State = "backoff"   // ended; waits to be started again
	StateAsleep    State = "asleep"    // costs nothing; the next request wakes it
	StateStopping  State = "stopping"  // drained, then told to end
	StateStopped   State = "stopped"   // held down; requests get 503
	StateFailed    State = "failed"    // gave up: see Reason
)

// States lists every state.
func States() []State {
	return []State{
		StatePending, StateStarting, StateRunning, StateDegraded, StateUnhealthy,
		StateBackoff, StateAsleep, StateStopping, StateStopped, StateFailed,
	}
}

// Serving reports whether an instance in this state takes requests.
func (s State) Serving() bool { return s == StateRunning || s == StateDegraded }

// Live reports whether an instance in this state has, or is about to have, a process.
func (s State) Live() bool {
	switch s {
	case StateStarting, StateRunning, StateDegraded, StateUnhealthy, StateBackoff, StateStopping:
		return true
	default:
		return false
	}
}

// Desired is what a user wants an instance to be.
type Desired string

// The desired states.
const (
	// DesiredRunning: in weighted traffic; started when declared; sleeps when idle.
	DesiredRunning Desired = "running"
	// DesiredAsleep: out of weighted traffic; a request for its own host wakes it,
	// and it sleeps again when idle.
	DesiredAsleep Desired = "asleep"
	// DesiredStopped: held down; requests get 503.
	DesiredStopped Desired = "stopped"
)

// DesiredStates lists every desired state.
func DesiredStates() []Desired { return []Desired{DesiredRunning, DesiredAsleep, DesiredStopped} }

// MaxWeight is the largest share of weighted traffic.
const MaxWeight = 100

// DefaultWeight is the weight of an instance that names none.
const DefaultWeight = MaxWeight

func effectiveWeight(w *int) int {
	if w == nil {
		return DefaultWeight
	}
	return *w
}

// RetiredFor is how long an instance that was deleted serves the routes that still lead to it.
const RetiredFor = 15 * time.Minute

// Instance is one copy of a service. Users write Desired, Weight, Pin and Settings. The leader writes
// Node, Generation, Previous and DataNode. The owning node writes Observed.
type Instance struct {
	Service string  `json:"service"`
	ID      string  `json:"id"`
	Desired Desired `json:"desired"`
	// Weight is the share, 0 to 100, of the traffic to {service}.{domain}; null means 100.
	Weight *int `json:"weight"`
	// Pin is the id of the one node on which it may run; empty leaves it to the leader.
	Pin    string `json:"pin,omitempty"`
	Source Source `json:"source"`
	// SourceNode is the id of the node whose file declared it, for SourceFile.
	SourceNode string `json:"source_node,omitempty"`
	// Fleet is the name of the fleet that it is a member of. The fleet's weight is shared
	// by its members.
	Fleet string `json:"fleet,omitempty"`
	// Settings are its own variables and limits. A put without them keeps the stored ones, and empty
	// ones remove those.
	Settings *Settings `json:"settings,omitempty"`
	// Revision is the state's index of the last change to what users write.
	Revision  uint64    `json:"revision,omitempty"`
	CreatedAt time.Time `json:"created_at,omitzero"`
	// CreateKey is as in [Service]. It is a pointer to keep an instance within 256 bytes.
	CreateKey *string `json:"create_key,omitempty"`
	// RetiredAt is when it was deleted, if a stored route led to it then. It serves until no route
	// leads to it, for RetiredFor at most.
	RetiredAt *time.Time `json:"retired_at,omitempty"`

	// Node is the id of the node it is placed on; empty while it is not placed.
	Node       string `json:"node,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
	// Previous is the placement that serves during a move, until the program on Node does.
	Previous *Previous `json:"previous,omitempty"`
	// DataNode is the id of the node that has its data directory, if that is not Node: Node fetches
	// the directory before the first start. It is the same as Node while that has the data of an
	// earlier instance and has not reported yet. It is DataNone for an instance that starts without
	// data.
	DataNode string `json:"data_node,omitempty"`
	// Ending is where an earlier program of this name may still run. It is set for an instance that
	// must never run twice, if that node is not the one that has its data. The instance starts
	// elsewhere only once the earlier program has ended. The generation is the earlier instance's
	// last.
	Ending *Previous `json:"ending,omitempty"`
	// ServiceRevision is the revision of its service that it is to run. The leader writes it if
	// that is not the promoted one; see [Rollout].
	ServiceRevision uint64 `json:"service_revision,omitempty"`
	// Unfit says why nodes, by id, could not execute its program. The leader moves it away from
	// them, and not back until its service changes or ten starts anew on the node.
	Unfit map[string]string `json:"unfit,omitempty"`

	Observed *Observed `json:"observed,omitempty"`
}

// Previous is the placement before the present one.
type Previous struct {
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`
}

// Observed is what the owning node last saw of an instance. Null means never started.
type Observed struct {
	State State `json:"state"`
	// Reason says in words why it is failed, unhealthy or in backoff, or what holds back a running
	// program.
	Reason string `json:"reason,omitempty"`
	PID    int    `json:"pid,omitempty"`
	// Endpoint is where the instance accepts connections on its node.
	Endpoint *Endpoint `json:"endpoint,omitempty"`
	// Restarts counts the starts since it was placed, without the first one and without wakes.
	Restarts int       `json:"restarts"`
	ExitCode *int      `json:"exit_code,omitempty"` // of the last run; null while unknown
	Since    time.Time `json:"since"`               // when State was entered
	// ServiceRevision is the newest revision of the service that the program runs: the one that it was
	// started from, or a later one that starts the same program.
	ServiceRevision uint64 `json:"service_revision,omitempty"`
	Generation      uint64 `json:"generation"` // the placement that this was observed under
	// Isolation is the level that the program runs under: one of the service's Levels.
	Isolation Isolation `json:"isolation,omitempty"`
	// OOMKills and PidsRefused count how often the run met its limits. Throttled says that it wants
	// more CPU than it may have.
	OOMKills    int  `json:"oom_kills,omitempty"`
	PidsRefused int  `json:"pids_refused,omitempty"`
	Throttled   bool `json:"throttled,omitempty"`
	// Healthy says that the program passed its last health check; without a health path, that it
	// accepts connections.
	Healthy bool `json:"healthy,omitempty"`
	// Desired is what the user wanted when this was observed. An instance that sleeps, is stopped
	// or has failed starts again only if Instance.Desired is another by now.
	Desired Desired `json:"desired,omitempty"`
	// Unable says that the node could not execute the program at all. Reason names the file,
	// directory, isolation level or limit that the node lacks. Another node may have it.
	Unable bool `json:"unable,omitempty"`
	// NoData says that the data directory holds only empty files, caches and directories, as the
	// node has checked. Unchecked directories count as data, see [Instance.HasData].
	NoData bool `json:"no_data,omitempty"`
	// SettingsRevision is the revision of the instance's [Settings] that State is about.
	SettingsRevision uint64 `json:"settings_revision,omitempty"`
	// Trouble is worked out for each answer, from the state of the nodes. It is never stored.
	// Reason says more.
	Trouble Trouble `json:"trouble,omitempty"`
}

// Trouble says why an instance may not be as its State says.
type Trouble string

// The kinds of trouble.
const (
	TroubleLost    Trouble = "lost"    // its node is down or has left, or its data can't come from their node
	TroubleUnknown Trouble = "unknown" // nobody has heard of it for too long
	TroubleWaiting Trouble = "waiting" // no node can run it for now
)

// Endpoint is an address on which an instance accepts connections.
type Endpoint struct {
	Network string `json:"network"` // "tcp", "unix" or "private"
	Address string `json:"address"` // host:port, a path, or host:port@ID of a private network
}

// Ref returns the instance's name.
func (i *Instance) Ref() Ref { return Ref{Service: i.Service, ID: i.ID} }

// SetDefaults fills every unset field with its default.
func (i *Instance) SetDefaults() {
	setDefault(&i.Desired, DesiredRunning)
	setDefault(&i.Source, SourceAPI)
	if i.Weight == nil {
		i.Weight = new(DefaultWeight)
	}
}

// Validate checks an instance after SetDefaults; see [Service.Validate].
func (i *Instance) Validate() error {
	var c fieldChecks
	c.name("service", i.Service)
	c.name("id", i.ID)
	check(&c, slices.Contains(DesiredStates(), i.Desired), "desired", i.Desired, oneOf[Desired](DesiredStates()))
	w := i.EffectiveWeight()
	check(&c, 0 <= w && w <= MaxWeight, "weight", w, "0 to 100")
	check(&c, slices.Contains(Sources(), i.Source), "source", i.Source, oneOf[Source](Sources()))
	check(&c, len(i.Pin) <= 64, "pin", i.Pin, "the id of a node")
	if i.Fleet != "" {
		c.name("fleet", i.Fleet)
	}
	i.Settings.check(&c)
	return c.err()
}

// EffectiveWeight returns Weight or its default.
func (i *Instance) EffectiveWeight() int { return effectiveWeight(i.Weight) }

// DataNone is the DataNode of an instance that starts with an empty directory, whatever its node
// has of an earlier one.
const DataNone = "none"

// State returns the observed state. An instance that no node has reported yet is
// pending when it is meant to run, asleep or stopped when it is meant to be that.
func (i *Instance) State() State {
	if i.Observed != nil {
		return i.Observed.State
	}
	switch i.Desired {
	case DesiredAsleep:
		return StateAsleep
	case DesiredStopped:
		return StateStopped
	default:
		return StatePending
	}
}

// HasData reports whether the instance, which is one of s, has data that it must not lose. An
// instance that was ever started has data, unless its node knows better.
func (i *Instance) HasData(s *Service) bool {
	if !s.Persist() {
		return false
	}
	if i.Observed == nil {
		return i.DataNode != "" && i.DataNode != DataNone
	}
	return !i.Observed.NoData
}

// Standing returns the trouble of the instance if it has any, else its state.
func (i *Instance) Standing() string {
	if o := i.Observed; o != nil && o.Trouble != "" {
		return string(o.Trouble)
	}
	return string(i.State())
}

// Accepts reports whether the instance accepts connections, healthy or not, as far as the cluster
// knows.
func (i *Instance) Accepts() bool {
	s := i.State()
	return (s.Serving() || s == StateUnhealthy) && (i.Observed == nil || i.Observed.Trouble == "")
}

// DataAt returns the id of the node that has the instance's data directory; "" for none.
func (i *Instance) DataAt() string { return cmp.Or(i.DataNode, i.Node) }

// BoundToData reports whether the instance, which is one of s, needs its data on the node DataAt.
// If that node is lost, the instance waits for it.
func (i *Instance) BoundToData(s *Service) bool {
	return s.Disconnect() != DisconnectReplaceEmpty && i.HasData(s)
}

// WaitsFor says that an instance waits for n, which has its data, and what to do about it.
func WaitsFor(n *Node) string {
	return "waits for " + n.Name + ", which has its data and is " + string(n.Status) +
		": start that server again; 'ten node remove " + n.Name + "' gives the data up"
}

// Equal reports whether two instances have the same user-written fields.
func (i *Instance) Equal(o *Instance) bool {
	return i.Service == o.Service && i.ID == o.ID && i.Desired == o.Desired &&
		i.EffectiveWeight() == o.EffectiveWeight() && i.Source == o.Source && i.SourceNode == o.SourceNode &&
		i.Pin == o.Pin && i.Fleet == o.Fleet && i.Settings.Equal(o.Settings)
}

// Clone returns a deep copy.
func (i *Instance) Clone() *Instance {
	c := *i
	c.Weight, c.RetiredAt, c.CreateKey = copied(i.Weight), copied(i.RetiredAt), copied(i.CreateKey)
	c.Ending, c.Previous = copied(i.Ending), copied(i.Previous)
	c.Unfit, c.Settings = maps.Clone(i.Unfit), i.Settings.Clone()
	c.Observed = i.Observed.Clone()
	return &c
}

// Clone returns a deep copy; nil for nil.
func (o *Observed) Clone() *Observed {
	if o == nil {
		return nil
	}
	c := *o
	c.Endpoint, c.ExitCode = copied(o.Endpoint), copied(o.ExitCode)
	return &c
}

// Assignment is an instance together with its service: all that the owning node needs to run it.
// Both are shared and must not be changed.
type Assignment struct {
	Instance *Instance
	Service  *Service
	// Fenced says that the node must not run it for now, whatever users want: the node is cut off,
	// and the cluster may soon start the instance elsewhere.
	Fenced bool
	// Leaving says that another node is about to start it. Until then this node keeps its program
	// running.
	Leaving bool
	// Incomplete says why Service lacks a part of the instance's settings. Nothing may be started
	// from it then. A program that runs goes on.
	Incomplete error
}

// Report is what a node reports to the cluster about one of its instances.
type Report struct {
	Ref      Ref      `json:"ref"`
	Observed Observed `json:"observed"`
	// DataHere says that the node has fetched the data directory from another node.
	DataHere bool `json:"data_here,omitempty"`
}
