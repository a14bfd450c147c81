package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// boltFile is a [raftboltdb.BoltStore] whose file can be written anew: bbolt keeps deleted data
// in the file until it needs the place.
type boltFile struct {
	*raftboltdb.BoltStore
	path string
}

// anewSuffix ends the name of a file that is to take the place of another one.
const anewSuffix = ".anew"

const (
	// lockWait is how long another process may take to let go of the log.
	lockWait = time.Second
	// reopenWait is how long another process may hold a file that was written anew: a second ten,
	// say, that finds out that there is one already.
	reopenWait = 10 * time.Second
)

func openBolt(path string, wait time.Duration) (*boltFile, error) {
	if err := checkLength(path, wait); err != nil {
		return nil, err
	}
	s, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(wait)})
	if err != nil {
		return nil, openError(path, err)
	}
	return &boltFile{s, path}, nil
}

func boltOptions(wait time.Duration) *bbolt.Options {
	return &bbolt.Options{
		Timeout: wait,
		// The freelist is rebuilt when the file is opened; to write it with every
		// commit costs more the bigger the log has once been.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
	}
}

func openError(path string, err error) error {
	if errors.Is(err, bolterrors.ErrTimeout) {
		return api.Errorf(api.CodeConflict, "open log %s: another process holds it: is ten already running on this directory?", path)
	}
	return fmt.Errorf("open log %s: %w", path, err)
}

// checkLength returns an error if the end of a log is missing: bbolt would map more than there is,
// and reading that kills the process.
func checkLength(path string, wait time.Duration) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	} else if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: wait})
	if err != nil {
		return openError(path, err)
	}
	err = db.View(func(tx *bbolt.Tx) error {
		if size := info.Size(); size < tx.Size() {
			return fmt.Errorf("open log %s: it has %d bytes of %d: its end was cut off", path, size, tx.Size())
		}
		return nil
	})
	return errors.Join(err, db.Close())
}

// writeAnew replaces the file by a copy without the deleted data. Nobody else may use the store
// meanwhile. When it fails the store goes on with the former file; if even that can't be opened
// again, every later call of the store fails.
func (b *boltFile) writeAnew() error {
	if err := b.Close(); err != nil {
		return fmt.Errorf("write log anew: %w", err)
	}
	err := copyBolt(b.path)
	again, opened := openBolt(b.path, reopenWait)
	if opened == nil {
		b.BoltStore = again.BoltStore
	}
	if err := errors.Join(err, opened); err != nil {
		return fmt.Errorf("write log anew: %w", err)
	}
	return nil
}

// copyBolt replaces a file that is not open by a compact copy. After a crash there is the one or the
// other.
func copyBolt(path string) error {
	temp := path + anewSuffix
	if err := os.RemoveAll(temp); err != nil {
		return err
	}
	from, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: reopenWait})
	if err != nil {
		return err
	}
	options := boltOptions(reopenWait)
	options.NoSync = true // until it is whole
	to, err := bbolt.Open(temp, 0o600, options)
	if err != nil {
		return errors.Join(err, from.Close())
	}
	const step = 1 << 20 // bytes of a transaction
	err = errors.Join(bbolt.Compact(to, from, step), from.Close())
	if err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	return durable.Rename(temp, path)
}
