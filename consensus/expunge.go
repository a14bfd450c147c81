package consensus

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// keyExpunged is where Expunge notes what it was last done for.
const keyExpunged = "Expunged"

// Expunge removes from this node's files all that the state no longer holds: the log's entries
// up to now, older snapshots, and the deleted data in the log's file. Further calls with the same mark
// do nothing, also after a restart. After an error the next call may succeed.
func (n *Node) Expunge(ctx context.Context, mark uint64) error {
	if done, err := n.disk.GetUint64([]byte(keyExpunged)); err == nil && done == mark {
		return nil
	}
	select {
	case <-n.caughtUp: // there is no snapshot of a state that is ahead of Raft
	case <-n.closing:
		return errClosing
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := n.expunge(ctx); err != nil {
		return fmt.Errorf("expunge what the state no longer holds: %w", err)
	}
	return n.disk.SetUint64([]byte(keyExpunged), mark)
}

func (n *Node) expunge(ctx context.Context) error {
	upTo, _ := n.fsm.position()
	err := n.call(ctx, func() error {
		err := n.raft.Snapshot().Error()
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := n.disk.Expunge(upTo); err != nil {
		return err
	}
	return removeBackups(n.cfg.Dir)
}

// sealedSecret begins a secret of the cluster, sealed with the one before, in the log and in
// snapshots. Users can't write it: their quotation marks are escaped.
var sealedSecret = []byte(`"sealed":"`)

// removeBackups removes the copies that [Recover] has made while the cluster's secret was being
// replaced: they hold the new one, sealed with the old one.
func removeBackups(dir string) error {
	backups, _ := filepath.Glob(filepath.Join(dir, raftDirName+backupInfix+"*")) // the pattern is right
	for _, backup := range backups {
		err := filepath.WalkDir(backup, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			found, err := holds(path, sealedSecret)
			if err != nil || !found {
				return err
			}
			if err := os.RemoveAll(backup); err != nil {
				return err
			}
			return fs.SkipAll
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// holds reports whether the bytes are anywhere in a file.
func holds(path string, want []byte) (bool, error) {
	f, err := os.Open(path) //nolint:gosec // in the node's own directory
	if err != nil {
		return false, err
	}
	defer f.Close() //nolint:errcheck // only read
	r := bufio.NewReaderSize(f, 64<<10)
	for {
		b, err := r.Peek(r.Size())
		if bytes.Contains(b, want) {
			return true, nil
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		_, _ = r.Discard(len(b) - len(want) + 1) // they are there
	}
}
