package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/internal/keylock"
)

// Directories beside an instance's data directory, while its data are fetched from another
// node. No id has a dot.
const (
	incomingSuffix = ".incoming" // what has come so far
	outdatedSuffix = ".outdated" // what was here before, and nobody else has; the next ones are .outdated-2 and so on
)

// transfer is how far an instance's data have come on their way to this node.
type transfer struct {
	Generation uint64 `json:"generation"` // of the placement that brought the instance here
	// Fetched: everything is on disk, below the incoming or the final name.
	Fetched bool `json:"fetched,omitempty"`
	// Copy: the data came from another node, which has the same until a program here changes them.
	Copy bool `json:"copy,omitempty"`
	// Known: the cluster knows that the data are here. From then on they are newer than those that
	// were left behind, whatever an older state says.
	Known bool `json:"known,omitempty"`
}

// transfers knows the instances whose data came from another node. It is a directory with
// a file for each, until the instance leaves again: so a ten that is killed at any moment
// neither loses data nor takes a part of them, or what was here before, for the whole.
type transfers struct {
	*notes[transfer]
	data    *os.Root
	storage Storage
	// dirs has a lock for the data directory of each instance.
	dirs keylock.Locks[api.Ref]
	// sent marks the instances of whose data here another node has the same, or newer ones.
	sent *marks
}

const sentSuffix = ".sent" // no id has a dot

func openTransfers(runDir string, data *os.Root, storage Storage) (*transfers, error) {
	all, err := openNotes[transfer](filepath.Join(runDir, "arrivals"), "fetched data") // a damaged note has just begun
	if err != nil {
		return nil, err
	}
	sent, err := openMarks(all.dir, sentSuffix, true)
	if err != nil {
		return nil, err
	}
	return &transfers{notes: all, data: data, storage: storage, sent: sent}, nil
}

func (t *transfers) has(ref api.Ref) bool {
	_, ok := t.get(ref)
	return ok
}

// fetched reports whether the data of that generation, or of a later one, are here.
func (t *transfers) fetched(ref api.Ref, generation uint64) bool {
	one, _ := t.get(ref)
	return one.Fetched && one.Generation >= generation
}

// known reports whether the cluster knows that the data of that generation, or of a later one, are here.
func (t *transfers) known(ref api.Ref, generation uint64) bool {
	one, _ := t.get(ref)
	return one.Known && one.Generation >= generation
}

// setKnown notes that the cluster knows that the data are here.
func (t *transfers) setKnown(ref api.Ref) error {
	one, ok := t.get(ref)
	if !ok || !one.Fetched || one.Known {
		return nil
	}
	one.Known = true
	return t.set(ref, one)
}

// begin returns the name, relative to the data directory, of an empty directory for what
// comes in.
func (t *transfers) begin(ref api.Ref, generation uint64) (string, error) {
	incoming := dataPath(ref) + incomingSuffix
	if err := t.markCopy(ref); err != nil {
		return "", err
	}
	if err := t.set(ref, transfer{Generation: generation}); err != nil {
		return "", err
	}
	if err := errors.Join(t.storage.Remove(incoming), t.data.MkdirAll(incoming, 0o700)); err != nil {
		return "", fmt.Errorf("prepare directory for fetched data: %w", err)
	}
	return incoming, nil
}

// finish puts what has come in in its place. After an interruption, another finish goes on.
func (t *transfers) finish(ref api.Ref, generation uint64) error {
	dir, err := t.data.Open(dataPath(ref) + incomingSuffix)
	if err != nil {
		return fmt.Errorf("open fetched data: %w", err)
	}
	// The owner is a user of the other node; here the same number may be another instance's user.
	// Syncfs is one call where there may be a million files.
	if err := errors.Join(dir.Chown(os.Geteuid(), os.Getegid()), unix.Syncfs(int(dir.Fd())), dir.Close()); err != nil {
		return fmt.Errorf("sync fetched data: %w", err)
	}
	if err := t.set(ref, transfer{Generation: generation, Fetched: true, Copy: true}); err != nil {
		return err
	}
	return t.swap(ref)
}

// swap puts the fetched data in the place of what was here before.
func (t *transfers) swap(ref api.Ref) error {
	here := dataPath(ref)
	if !t.exists(here + incomingSuffix) {
		return nil // done before
	}
	if err := t.makeWay(ref); err != nil {
		return err
	}
	if err := t.storage.Rename(here+incomingSuffix, here); err != nil {
		return fmt.Errorf("put fetched data in their place: %w", err)
	}
	return t.syncService(ref)
}

// makeWay removes what was here before if another node was sent it. Else it is moved aside,
// for whoever may want to look: the instance went on without it when this node was lost.
func (t *transfers) makeWay(ref api.Ref) error {
	if !t.sent.has(ref) {
		return t.moveAside(ref)
	}
	remove := t.storage.Remove
	if s, ok := t.storage.(interface{ Discard(name string) error }); ok { // requests are waiting
		remove = s.Discard
	}
	if err := remove(dataPath(ref)); err != nil {
		return fmt.Errorf("remove outdated data: %w", err)
	}
	return t.sent.set(ref, false)
}

func (t *transfers) moveAside(ref api.Ref) error {
	here := dataPath(ref)
	if !t.exists(here) {
		return nil
	}
	aside := here + outdatedSuffix
	for n := 2; t.exists(aside); n++ { // which may be all that is left of something
		aside = fmt.Sprint(here, outdatedSuffix, "-", n)
	}
	if err := t.storage.Rename(here, aside); err != nil {
		return fmt.Errorf("move outdated data away: %w", err)
	}
	return t.syncService(ref)
}

func (t *transfers) syncService(ref api.Ref) error {
	err := durable.SyncDir(filepath.Join(t.data.Name(), ref.Service))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// keepLocal has the instance go on with what is here, and reports whether there is anything. A
// copy that another node was sent is moved aside: others have written to theirs since. One that
// nobody was sent is the newest that is left.
func (t *transfers) keepLocal(ref api.Ref, generation uint64) (left bool, err error) {
	if t.sent.has(ref) {
		err = t.setAside(ref)
	}
	err = t.skip(ref, generation, err)
	return t.exists(dataPath(ref)), err
}

// removeLocal has an instance that keeps no data start with nothing.
func (t *transfers) removeLocal(ref api.Ref, generation uint64) error {
	return t.skip(ref, generation, t.storage.Remove(dataPath(ref)))
}

// leaveLocal has the instance start with nothing, and sets aside what earlier instances of the
// name have left.
func (t *transfers) leaveLocal(ref api.Ref, generation uint64) error {
	return t.skip(ref, generation, t.setAside(ref))
}

func (t *transfers) setAside(ref api.Ref) error {
	if err := t.moveAside(ref); err != nil {
		return err // and the data stay marked
	}
	return t.sent.set(ref, false)
}

// skip ends a transfer of which nothing more is fetched; err is what went wrong with the data here.
func (t *transfers) skip(ref api.Ref, generation uint64, err error) error {
	if err := errors.Join(t.storage.Remove(dataPath(ref)+incomingSuffix), err); err != nil {
		return fmt.Errorf("go on without fetched data: %w", err)
	}
	return t.set(ref, transfer{Generation: generation, Fetched: true})
}

func (t *transfers) exists(name string) bool {
	_, err := t.data.Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

// markCopy marks data as sent that came from another node and that no program has changed since.
func (t *transfers) markCopy(ref api.Ref) error {
	if one, _ := t.get(ref); !one.Copy || one.Known || !t.exists(dataPath(ref)) || t.exists(dataPath(ref)+incomingSuffix) {
		return nil // while there is an incoming directory, the data here are older ones
	}
	return t.sent.set(ref, true)
}

// forget drops the note of an instance that has left, and whatever had come in.
func (t *transfers) forget(ctx context.Context, ref api.Ref) error {
	if !t.has(ref) {
		return nil
	}
	unlock, err := t.dirs.Lock(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	if err := t.markCopy(ref); err != nil {
		return err
	}
	if err := t.storage.Remove(dataPath(ref) + incomingSuffix); err != nil {
		return fmt.Errorf("remove half fetched data: %w", err)
	}
	return t.remove(ref)
}

// recover goes on after an interruption: what had come in whole is put in its place, and
// what had not is thrown away. It returns the instances with a transfer.
func (t *transfers) recover(report func(what string, ref api.Ref, err error)) (all map[api.Ref]transfer) {
	all = t.list()
	for ref, one := range all {
		switch {
		case one.Fetched && !one.Known:
			report("fetched data not put in their place", ref, t.swap(ref))
		case !one.Fetched:
			report("half fetched data not removed", ref, t.storage.Remove(dataPath(ref)+incomingSuffix))
		}
	}
	return all
}

// Sent says that another node has been sent all data of an instance that has moved there.
// The copy here goes when the instance comes back with newer ones.
func (a *Agent) Sent(ref api.Ref) {
	a.logError("data not marked as sent", ref, a.transfers.sent.set(ref, true))
}
