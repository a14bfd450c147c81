package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// LogFile holds Raft's log, term and vote.
type LogFile interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Keys of the stable store: two of Raft's, and ours for both of them.
const (
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
	keyVote         = "Vote"      // 8 bytes of term, then the candidate
	keyCommitted    = "Committed" // see NoteCommitted
)

// KeyCurrentTerm is Raft's key for its term.
const KeyCurrentTerm = "CurrentTerm"

// write runs f, which changes the log's file. If the disk is full, write gives up the reserve or
// waits for room. Any other failure trips the latch.
func (s *Store) write(what string, f func() error) error {
	if err := s.cfg.Latch.Err(); err != nil {
		return err
	}
	try := func() error {
		s.writing.Add(1)
		defer func() { s.writes.Add(1); s.writing.Add(-1) }()
		s.exchange.RLock()
		defer s.exchange.RUnlock()
		return f()
	}
	err := try()
	if errors.Is(err, syscall.ENOSPC) && s.space.giveUp() {
		err = try() // the failed transaction was rolled back: nothing of it is there
	}
	if errors.Is(err, syscall.ENOSPC) && s.cfg.MayWait != nil && s.cfg.MayWait() {
		err = s.waitForRoom(err, try)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
		s.cfg.Latch.Trip(err)
		return err
	}
	return nil
}

// roomEvery is the pause between two tries of a write for which the disk has no room.
const roomEvery = time.Second

// waitForRoom repeats a write until the disk has room for it. Raft waits meanwhile: it takes no
// changes and gives no vote.
func (s *Store) waitForRoom(full error, write func() error) error {
	s.cfg.Logger.Error("the disk is full: this server serves on, and takes no changes until there is room", "dir", s.cfg.Dir)
	for errors.Is(full, syscall.ENOSPC) {
		select {
		case <-time.After(roomEvery):
			full = write()
		case <-s.cfg.Closing:
			full = fmt.Errorf("close with a full disk: %w", full)
			s.cfg.Latch.shut(full)
			return full
		case <-s.cfg.Latch.Done():
			return full
		}
	}
	return full
}

// read asks the log's file, which may just be written anew.
func read[T any](s *Store, ask func() (T, error)) (T, error) {
	s.exchange.RLock()
	defer s.exchange.RUnlock()
	return ask()
}

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) { return read(s, s.file.FirstIndex) }

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) { return read(s, s.file.LastIndex) }

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if len(l.Extensions) == 0 { // else it is from the leader
			l.Extensions = s.extensions(l)
		}
	}
	start := s.cfg.Now()
	defer func() {
		s.space.measureAgain()
		if s.cfg.Written != nil {
			s.cfg.Written(s.cfg.Now().Sub(start))
		}
	}()
	if err := s.write("store log entries", func() error { return s.file.StoreLogs(logs) }); err != nil {
		return err
	}
	s.recent.put(logs)
	return nil
}

// GetLog implements raft.LogStore.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	if s.recent.get(index, l) {
		return nil
	}
	s.exchange.RLock()
	err := s.file.GetLog(index, l)
	s.exchange.RUnlock()
	if err != nil {
		return err
	}
	if l.Index != index || len(l.Extensions) < checksumSize || string(l.Extensions[:checksumSize]) != string(checksum(l)) {
		err := fmt.Errorf("read log entry %d: its checksum is wrong: the disk has changed what was written", index)
		s.cfg.Latch.Trip(err)
		return err
	}
	return nil
}

// DeleteRange implements raft.LogStore. It deletes the entries that a snapshot has replaced in
// small steps: a transaction that deletes a million entries would keep writes waiting
// for seconds. The oldest go first, so that the log has no hole after a crash.
func (s *Store) DeleteRange(first, last uint64) error {
	oldest, err := s.FirstIndex()
	if err != nil {
		return err
	}
	if first <= oldest {
		for ; first+deleteStep < last; first += deleteStep {
			if err := s.deleteOnce(first, first+deleteStep-1); err != nil {
				return err
			}
		}
	}
	return s.deleteOnce(first, last)
}

const deleteStep = 1024

func (s *Store) deleteOnce(first, last uint64) error {
	s.recent.forget(first, last)
	return s.write("delete log entries", func() error { return s.file.DeleteRange(first, last) })
}

// ContinueFrom makes the log go on from a snapshot, whose last entry is given. Raft leaves the
// entries in the log that the snapshot has replaced, and a hole where the snapshot ends. A leader
// that asks from there again, since an answer was lost, would be refused and send the same
// snapshot for ever (hashicorp/raft#697). So ContinueFrom deletes the replaced entries and stores a
// mark in the place of the last. The mark is never sent: a leader looks for the entry before it first.
func (s *Store) ContinueFrom(index, term uint64) error {
	first, err := s.FirstIndex()
	if err != nil || first > index {
		return err
	}
	var l raft.Log
	if err := s.GetLog(index, &l); err == nil && l.Term == term {
		return nil
	} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if last = min(last, index-1); 0 < first && first <= last {
		if err := s.DeleteRange(first, last); err != nil {
			return err
		}
	}
	return s.StoreLog(&raft.Log{Index: index, Term: term, Type: raft.LogNoop})
}

// extensions returns what is stored beside an entry: its checksum, and up to which entry the log
// was committed then.
func (s *Store) extensions(l *raft.Log) []byte {
	stamped := *l
	stamped.Extensions = make([]byte, checksumSize, checksumSize+8)
	if s.cfg.Committed != nil {
		stamped.Extensions = binary.BigEndian.AppendUint64(stamped.Extensions, s.cfg.Committed())
	}
	copy(stamped.Extensions, checksum(&stamped))
	return stamped.Extensions
}

const checksumSize = 4

// checksum covers the whole entry but the checksum itself.
func checksum(l *raft.Log) []byte {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(crc32.Checksum(head[:], table), table, l.Data)
	if len(l.Extensions) > checksumSize {
		sum = crc32.Update(sum, table, l.Extensions[checksumSize:])
	}
	return binary.BigEndian.AppendUint32(nil, sum)
}

// SetUint64 implements raft.StableStore. Raft writes a vote as two values, the term and
// then the candidate; a crash between them would leave a vote for the old candidate in the
// new term (hashicorp/raft#661). So the term waits in memory for its candidate.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if string(key) == keyLastVoteTerm {
		s.voteTerm = value
		return s.cfg.Latch.Err()
	}
	err := s.cfg.Latch.Err()
	if have, missing := s.GetUint64(key); missing != nil || have != value { // Raft sets its term anew at every start
		err = s.write("store "+string(key), func() error { return s.file.SetUint64(key, value) })
	}
	if err != nil && s.begun && string(key) == KeyCurrentTerm {
		// Raft would panic. The process was told to end by the latch, and should end in order.
		// Only Raft's main loop ends here: it must not lead or vote any more.
		runtime.Goexit()
	}
	return err
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	if string(key) == keyLastVoteCand {
		key, value = []byte(keyVote), append(binary.BigEndian.AppendUint64(nil, s.voteTerm), value...)
	}
	return s.write("store "+string(key), func() error { return s.file.Set(key, value) })
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if string(key) == keyLastVoteTerm {
		term, _, err := s.vote()
		return term, err
	}
	return read(s, func() (uint64, error) { return s.file.GetUint64(key) })
}

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) {
	if string(key) == keyLastVoteCand {
		_, candidate, err := s.vote()
		return candidate, err
	}
	return read(s, func() ([]byte, error) { return s.file.Get(key) })
}

func (s *Store) vote() (term uint64, candidate []byte, err error) {
	b, err := s.Get([]byte(keyVote))
	if err != nil {
		return 0, nil, err
	}
	if len(b) < 8 {
		return 0, nil, fmt.Errorf("read vote: got %d bytes, want 8 or more", len(b))
	}
	return binary.BigEndian.Uint64(b), b[8:], nil
}

// commitStamp returns up to which entry the log was committed when the leader wrote this one: see
// extensions. 0 means that the entry does not say it.
func commitStamp(l *raft.Log) uint64 {
	if len(l.Extensions) != checksumSize+8 {
		return 0
	}
	return binary.BigEndian.Uint64(l.Extensions[checksumSize:])
}

// KnownCommitted returns up to which index the log is certainly committed.
func (s *Store) KnownCommitted() (uint64, error) {
	last, err := s.LastIndex()
	if err != nil || last == 0 {
		return 0, err
	}
	var l raft.Log
	if err := s.GetLog(last, &l); err != nil {
		return 0, err
	}
	committed := commitStamp(&l)
	if noted, err := s.GetUint64([]byte(keyCommitted)); err == nil {
		committed = max(committed, noted)
	}
	return min(committed, last), nil
}

// NoteCommitted lets the next start know up to which entry the log is committed.
func (s *Store) NoteCommitted(index uint64) error { return s.SetUint64([]byte(keyCommitted), index) }
