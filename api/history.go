package api

import (
	"fmt"
	"time"
)

// History answers GET /api/services/{name}/history.
type History struct {
	// Service is the service as it is now, with its rollout.
	Service *Service `json:"service"`
	// Revisions are those that a rollback can bring back, oldest first.
	Revisions []Revision `json:"revisions"`
	// Entries are the last revisions and decisions, oldest first.
	Entries []HistoryEntry `json:"entries"`
}

// RevisionStatus says what became of a revision.
type RevisionStatus string

// The statuses of a revision.
const (
	RevisionRolling    RevisionStatus = "rolling"     // it has a rollout, which may be paused or halted
	RevisionPromoted   RevisionStatus = "promoted"    // new instances run it
	RevisionPrevious   RevisionStatus = "previous"    // it was promoted, and a later one has replaced it
	RevisionFailed     RevisionStatus = "failed"      // its build or rollout has failed
	RevisionSuperseded RevisionStatus = "superseded"  // the service changed again before it was promoted
	RevisionRolledBack RevisionStatus = "rolled_back" // a user has aborted it, or rolled back from it
	RevisionSingle     RevisionStatus = "single"      // it was deployed to single instances
)

// Revision is one version of what the programs of a service are started from.
type Revision struct {
	Revision  uint64         `json:"revision"` // see [Service.Program]
	Status    RevisionStatus `json:"status"`
	Bundle    string         `json:"bundle,omitempty"`
	Image     string         `json:"image,omitempty"`
	Built     string         `json:"built,omitempty"`
	Instances int            `json:"instances"` // that are to run it
}

// HistoryKind says what an entry of a history is about.
type HistoryKind string

// The kinds of entries.
const (
	HistoryRevision   HistoryKind = "revision" // Text says what has changed
	HistoryRollback   HistoryKind = "rollback"
	HistoryBuilt      HistoryKind = "built"
	HistoryPulled     HistoryKind = "pulled"
	HistoryStep       HistoryKind = "step" // a phase has begun
	HistoryPaused     HistoryKind = "paused"
	HistoryResumed    HistoryKind = "resumed"
	HistoryHalted     HistoryKind = "halted"
	HistoryFailed     HistoryKind = "failed" // all instances got the revision at once, and Text says which fail
	HistoryPromoted   HistoryKind = "promoted"
	HistoryWentBack   HistoryKind = "went_back" // after a failure or an abort
	HistorySuperseded HistoryKind = "superseded"
)

// HistoryEntry is a new revision, or a decision about one. It holds no values of variables.
type HistoryEntry struct {
	Index    uint64      `json:"index"` // of the state
	At       time.Time   `json:"at"`
	Kind     HistoryKind `json:"kind"`
	Revision uint64      `json:"revision"`          // see [Service.Program]
	Rollout  uint64      `json:"rollout,omitempty"` // the [Rollout.Revision] that it belongs to
	Bundle   string      `json:"bundle,omitempty"`  // of a revision or rollback
	Text     string      `json:"text,omitempty"`
}

// String returns the entry as a sentence.
func (e *HistoryEntry) String() string {
	verb := map[HistoryKind]string{
		HistoryRollback: " is brought back", HistoryBuilt: " is built", HistoryPaused: " is paused", HistoryResumed: " is resumed",
		HistoryHalted: " has halted", HistoryPromoted: " is promoted", HistoryWentBack: " went back", HistorySuperseded: " is superseded",
		HistoryPulled: " is pulled",
	}[e.Kind]
	if e.Text == "" {
		return fmt.Sprintf("revision %d%s", e.Revision, verb)
	}
	return fmt.Sprintf("revision %d%s: %s", e.Revision, verb, e.Text)
}
