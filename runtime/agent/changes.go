package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/slots"
)

// stage is how far a change of revision has come with an instance's data.
type stage string

const (
	stageBegun  stage = "begun"  // the data are untouched; the snapshot may exist
	stageTrying stage = "trying" // only the trial has touched the data: whoever else wants them restores the snapshot first
	stagePassed stage = "passed" // visitors and commands may have written
	stageKept   stage = "kept"   // the instance went back with its newer data; the snapshot is for the operator
)

// change is the note of a snapshot that was taken for a revision.
type change struct {
	Stage    stage     `json:"stage"`
	Since    time.Time `json:"since"`
	Revision uint64    `json:"revision"`
	Quota    api.Size  `json:"quota,omitempty"` // to restore under; the service may be gone by then
	// Sum is the digest of the data when the trial ended; "" if there is none.
	Sum string `json:"sum,omitempty"`
	// Migrates: a new bundle or a new command migrates existing data.
	Migrates bool `json:"migrates,omitempty"`
	// Repeat tells the snapshot from shelved ones of the same revision.
	Repeat int `json:"repeat,omitempty"`

	// visited is nil once anybody but a visitor may have written, and after a restart of ten.
	visited func() bool
}

func (c change) snapshot() string {
	if c.Repeat > 0 {
		return fmt.Sprintf("ten-before-revision-%d-%d", c.Revision, c.Repeat+1)
	}
	return fmt.Sprint("ten-before-revision-", c.Revision)
}

// changes has the notes, one file for each instance. Whoever writes one holds the lock of the instance's
// data directory.
type changes struct {
	*notes[change]
	shelf  *notes[[]change] // ended changes whose snapshots stay, the oldest first
	ranDir string           // see lastRan
	slots  *slots.Slots     // concurrent snapshots and migrations
	copies keylock.Locks[string]
	kick   chan struct{} // capacity 1: an instance has gone back
}

func openChanges(runDir string, atOnce int) (*changes, error) {
	cs := &changes{
		ranDir: filepath.Join(runDir, "ran"), slots: slots.New(atOnce, max(1, atOnce-1)), kick: make(chan struct{}, 1),
	}
	err := os.MkdirAll(cs.ranDir, 0o700)
	if err != nil {
		return nil, fmt.Errorf("open notes of revisions: %w", err)
	}
	if cs.shelf, err = openNotes[[]change](filepath.Join(runDir, "shelf"), "kept snapshots"); err != nil {
		return nil, err
	}
	cs.notes, err = openNotes[change](filepath.Join(runDir, "changes"), "changed data") // a damaged note restores nothing
	return cs, err
}

func (cs *changes) trying(ref api.Ref) bool {
	c, _ := cs.get(ref)
	return c.Stage == stageTrying
}

// advance notes that a change has reached a stage.
func (cs *changes) advance(ref api.Ref, c change, to stage, now time.Time) error {
	c.Stage, c.Since = to, now
	return cs.set(ref, c)
}

// touch says that the data may get writes that must be kept, although no request passes the gate.
func (cs *changes) touch(ref api.Ref) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.all[ref]; c.visited != nil {
		c.visited = nil
		cs.all[ref] = c
	}
}

// review takes in the revision that an instance is to run. Once the change's revision is promoted, what
// the program writes by itself is kept too.
func (cs *changes) review(ref api.Ref, svc *api.Service) {
	switch c, _ := cs.get(ref); {
	case c.leftBy(svc):
		select {
		case cs.kick <- struct{}{}:
		default:
		}
	case c.visited != nil && !unpromoted(svc):
		cs.touch(ref)
	}
}

// lastRan returns the revision that an instance has served last on this node. Its file is not synced:
// without the file, the last report tells.
func (cs *changes) lastRan(ref api.Ref) (revision uint64, known bool) {
	b, _ := os.ReadFile(filepath.Join(cs.ranDir, ref.String()))
	revision, err := strconv.ParseUint(string(b), 10, 64)
	return revision, err == nil
}

func (cs *changes) setRan(ref api.Ref, revision uint64) error {
	return os.WriteFile(filepath.Join(cs.ranDir, ref.String()), strconv.AppendUint(nil, revision, 10), 0o600)
}

func (cs *changes) forgetRan(ref api.Ref) error {
	return removeFile(filepath.Join(cs.ranDir, ref.String()))
}
