// Package disk is what Raft keeps on disk: its log, term and vote, its snapshots, and a reserve
// of free space. It mends what the libraries below it leave open; DESIGN.md of package
// consensus lists that.
package disk

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/tenement-fleet/tenement/api"
)

// LogName is the file of the log, the term and the vote.
const LogName = "raft.db"

// Config says how to open a [Store]. Dir, Latch, Now and both loggers are required.
type Config struct {
	Dir        string
	Latch      *Latch
	Now        func() time.Time
	Logger     *slog.Logger
	RaftLogger hclog.Logger
	// LockWait is how long Open waits for another process to let go of Dir. Default 1 s.
	LockWait time.Duration
	// Below LowWater bytes of free space Writable returns an error. Reserve bytes are kept in a
	// file, and given up for Raft's own needs when next to nothing is left. 0 turns either off.
	LowWater, Reserve api.Size
	// FreeSpace returns the free bytes of the file system that holds a directory. Default: asks it.
	FreeSpace func(dir string) (api.Size, error)

	// Written is told how long each write of log entries took; nil: nobody is.
	Written func(time.Duration)
	// Committed returns up to which entry the log is known to be committed; nil: nobody knows.
	Committed func() uint64
	// MayWait reports whether a write that finds the disk full may wait for room, until Closing
	// is closed; nil: none may.
	MayWait func() bool
	Closing <-chan struct{}

	// OpenLog lets tests come between Raft and its log, or replace it. Open opens the file.
	OpenLog func(open func() (LogFile, error)) (LogFile, error)
}

// Store is an open directory. It implements Raft's log store and stable store. The first failed
// write trips the latch and is the last one; every entry has a checksum; a vote is one write.
type Store struct {
	Snapshots raft.SnapshotStore

	cfg   Config
	space space

	exchange sync.RWMutex // held for writing while the log's file is written anew
	file     LogFile
	bolt     *boltFile // the same, below what tests have put between; nil if they have replaced it
	recent   recent
	voteTerm uint64 // the first half of a vote, see SetUint64; only Raft's main loop votes
	begun    bool   // Raft has the store

	writing atomic.Int64  // writes that the disk has not answered
	writes  atomic.Uint64 // that it has
}

// Open opens a directory, and makes it if it is missing. Only one process can.
func Open(cfg Config) (*Store, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	if cfg.FreeSpace == nil {
		cfg.FreeSpace = freeSpace
	}
	s := &Store{cfg: cfg}
	s.space = space{dir: cfg.Dir, lowWater: cfg.LowWater, reserve: cfg.Reserve, free: cfg.FreeSpace, log: cfg.Logger}
	if err := s.space.release(); err != nil {
		return nil, err
	}
	open := func() (LogFile, error) {
		b, err := openBolt(filepath.Join(cfg.Dir, LogName), cmp.Or(cfg.LockWait, lockWait))
		if err != nil {
			return nil, err
		}
		s.bolt = b
		return b, nil
	}
	if cfg.OpenLog == nil {
		cfg.OpenLog = func(open func() (LogFile, error)) (LogFile, error) { return open() }
	}
	var err error
	if s.file, err = cfg.OpenLog(open); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(cfg.Dir, 2, cfg.RaftLogger)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshots: %w", err), s.Close())
	}
	s.Snapshots = snapshots{files}
	return s, nil
}

// Begin prepares the store for Raft. It removes what a killed process has left unfinished. It stores
// a first term, so that Raft has nothing to store before it has a goroutine of its own: see SetUint64.
func (s *Store) Begin() error {
	if err := removeLeftovers(s.cfg.Dir); err != nil {
		return err
	}
	_, err := s.GetUint64([]byte(KeyCurrentTerm))
	if err != nil && err.Error() == raftboltdb.ErrKeyNotFound.Error() { // as Raft itself tells
		err = s.SetUint64([]byte(KeyCurrentTerm), 0)
	}
	s.begun = err == nil
	return err
}

// Close lets go of the directory.
func (s *Store) Close() error { return s.file.Close() }

// Writable returns an error if there is too little space left for changes.
func (s *Store) Writable() error { return s.space.writable() }

// TendReserve gives up the reserve or takes it back, as space allows.
func (s *Store) TendReserve() error { return s.space.tend() }

// Writes returns how many writes the disk has not answered yet, and how many it has.
func (s *Store) Writes() (pending int, done uint64) { return int(s.writing.Load()), s.writes.Load() }

// Expunge removes all that is older than the newest snapshot, which must hold entry upTo: log
// entries, other snapshots, and the free pages of the log's file.
func (s *Store) Expunge(upTo uint64) error {
	stored, err := s.Snapshots.List()
	if err != nil {
		return err
	}
	if len(stored) == 0 || stored[0].Index < upTo {
		return fmt.Errorf("there is no snapshot up to entry %d yet", upTo)
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	// Entry upTo stays: a follower that has it needs no snapshot.
	if 0 < first && first < upTo {
		if err := s.DeleteRange(first, upTo-1); err != nil {
			return err
		}
	}
	for _, old := range stored[1:] {
		if err := os.RemoveAll(filepath.Join(s.cfg.Dir, "snapshots", old.ID)); err != nil {
			return err
		}
	}
	if s.bolt == nil {
		return nil
	}
	s.exchange.Lock()
	defer s.exchange.Unlock()
	return s.bolt.writeAnew()
}
