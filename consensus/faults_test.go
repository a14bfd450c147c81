package consensus

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"go.etcd.io/bbolt"
)

// faultyStore lets a test come before each write.
type faultyStore struct {
	disk.LogFile
	before func(what string) error
}

func (f *faultyStore) StoreLogs(logs []*raft.Log) error {
	if err := f.before("logs"); err != nil {
		return err
	}
	return f.LogFile.StoreLogs(logs)
}

func (f *faultyStore) Set(k, v []byte) error {
	if err := f.before(string(k)); err != nil {
		return err
	}
	return f.LogFile.Set(k, v)
}

func (f *faultyStore) SetUint64(k []byte, v uint64) error {
	if err := f.before(string(k)); err != nil {
		return err
	}
	return f.LogFile.SetUint64(k, v)
}

func (f *faultyStore) DeleteRange(first, last uint64) error {
	if err := f.before("delete"); err != nil {
		return err
	}
	return f.LogFile.DeleteRange(first, last)
}

// breakLog has a test come before each write to the log's file.
func breakLog(cfg *Config, before func(what string) error) {
	cfg.openLog = func(open func() (disk.LogFile, error)) (disk.LogFile, error) {
		f, err := open()
		return &faultyStore{f, before}, err
	}
}

// flipLogs changes one byte of the payload of every log entry in dir.
func flipLogs(t *testing.T, dir string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, raftDirName, disk.LogName), 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close() //nolint:errcheck // a test's file
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("logs"))
		changed := map[string][]byte{}
		_ = b.ForEach(func(k, v []byte) error {
			if i := bytes.Index(v, []byte("serve")); i >= 0 {
				v = bytes.Clone(v)
				v[i] ^= 1
				changed[string(k)] = v
			}
			return nil
		})
		for k, v := range changed {
			if err := b.Put([]byte(k), v); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The node as a whole: a write whose fsync fails is not acknowledged, nothing is written
// after it, Fatal is called once, and the next start has what was acknowledged.
func TestNodeStopsAtTheFirstStorageError(t *testing.T) {
	eio := errors.New("input/output error")
	dir := t.TempDir()
	fatal := newFatals()
	var armed atomic.Bool
	broken, writesAfter := false, 0 // Raft's main loop alone writes
	cfg := testConfig(t, dir)
	cfg.Fatal = fatal.call
	breakLog(&cfg, func(what string) error {
		if broken {
			writesAfter++ // read after Close
		}
		if !broken && what == "logs" && armed.Load() {
			broken = true
			return eio
		}
		return nil
	})
	n := open(t, cfg)
	putServices(t, n, 0, 3)
	armed.Store(true)
	if _, err := n.PutService(t.Context(), service("lost"), nil); api.CodeOf(err) != api.CodeInternal || !errors.Is(err, eio) {
		t.Errorf("the failed write: got %v", err)
	}
	if err := fatal.wait(t); !errors.Is(err, eio) {
		t.Errorf("Fatal got %v", err)
	}
	if _, err := n.PutService(t.Context(), service("after"), nil); api.CodeOf(err) != api.CodeInternal {
		t.Errorf("a write afterwards: got %v", err)
	}
	if _, ok := n.View().Service("s2"); !ok {
		t.Error("reads no longer work")
	}
	closeNode(t, n)
	if writesAfter != 0 {
		t.Errorf("%d writes reached the disk after the failure", writesAfter)
	}
	again := open(t, testConfig(t, dir))
	if _, ok := again.View().Service("s2"); !ok {
		t.Error("an acknowledged write is lost")
	}
}

// A term that can't be stored ends the process as every write does that fails: Raft itself
// would panic. The next start has what was acknowledged.
func TestTermThatCantBeStored(t *testing.T) {
	eio := errors.New("input/output error")
	dir := t.TempDir()
	n := open(t, testConfig(t, dir))
	putServices(t, n, 0, 3)
	closeNode(t, n)
	fatal := newFatals()
	cfg := testConfig(t, dir)
	cfg.Fatal = fatal.call
	breakLog(&cfg, func(what string) error {
		if what == disk.KeyCurrentTerm {
			return eio
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	opened := make(chan error)
	go func() {
		n, err := Open(ctx, cfg)
		if err == nil {
			err = n.Close()
		}
		opened <- err
	}()
	if err := fatal.wait(t); !errors.Is(err, eio) {
		t.Errorf("Fatal got %v", err)
	}
	cancel()
	if err := <-opened; err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, eio) {
		t.Errorf("got %v", err)
	}
	if _, ok := open(t, testConfig(t, dir)).View().Service("s2"); !ok {
		t.Error("an acknowledged write is lost")
	}
}
