package disk

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// faultyStore lets a test come before each write.
type faultyStore struct {
	LogFile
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

// openStore opens dir, with before coming before each write to the log's file. It returns what
// the latch has called fatal with.
func openStore(t *testing.T, dir string, before func(string) error) (*Store, *[]error) {
	t.Helper()
	fatal := new([]error)
	log := slog.New(slog.DiscardHandler)
	s, err := Open(Config{
		Dir: dir, Latch: NewLatch(func(err error) { *fatal = append(*fatal, err) }), Now: time.Now,
		Logger: log, RaftLogger: hclog.NewNullLogger(),
		OpenLog: func(open func() (LogFile, error)) (LogFile, error) {
			f, err := open()
			return &faultyStore{f, before}, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, fatal
}

func TestVoteIsOneWrite(t *testing.T) {
	var writes []string
	s, _ := openStore(t, t.TempDir(), func(what string) error {
		writes = append(writes, what)
		return nil
	})
	// As Raft v1.8.0 votes, in persistVote.
	vote := func(term uint64, candidate string) {
		if err := s.SetUint64([]byte(keyLastVoteTerm), term); err != nil {
			t.Fatal(err)
		}
		if err := s.Set([]byte(keyLastVoteCand), []byte(candidate)); err != nil {
			t.Fatal(err)
		}
	}
	check := func(term uint64, candidate string) {
		t.Helper()
		gotTerm, err1 := s.GetUint64([]byte(keyLastVoteTerm))
		got, err2 := s.Get([]byte(keyLastVoteCand))
		if gotTerm != term || string(got) != candidate || err1 != nil || err2 != nil {
			t.Errorf("got %d %q %v %v, want %d %q", gotTerm, got, err1, err2, term, candidate)
		}
	}
	for _, key := range []string{keyLastVoteTerm, keyLastVoteCand} {
		if _, err := s.Get([]byte(key)); err == nil || err.Error() != "not found" {
			t.Errorf("before the first vote: %s is %v, want not found, in Raft's own words", key, err)
		}
	}
	vote(3, "a")
	check(3, "a")
	// A crash between the two halves leaves the old vote whole.
	if err := s.SetUint64([]byte(keyLastVoteTerm), 4); err != nil {
		t.Fatal(err)
	}
	check(3, "a")
	vote(4, "b")
	check(4, "b")
	if want := []string{keyVote, keyVote}; len(writes) != 2 || writes[0] != want[0] || writes[1] != want[1] {
		t.Errorf("got writes %v, want %v", writes, want)
	}
	if err := s.file.Set([]byte(keyVote), []byte("short")); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.vote(); err == nil {
		t.Error("half a vote was read")
	}
}

func TestUnchangedTermIsNotWrittenAgain(t *testing.T) {
	writes := 0
	s, _ := openStore(t, t.TempDir(), func(string) error { writes++; return nil })
	for _, term := range []uint64{7, 7, 8} {
		if err := s.SetUint64([]byte("CurrentTerm"), term); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := s.GetUint64([]byte("CurrentTerm")); got != 8 || err != nil || writes != 2 {
		t.Errorf("got %d %v after %d writes", got, err, writes)
	}
}

func TestFirstFailedWriteIsTheLast(t *testing.T) {
	eio := errors.New("input/output error")
	for name, write := range map[string]func(*Store) error{
		"log":    func(s *Store) error { return s.StoreLog(&raft.Log{Index: 1}) },
		"logs":   func(s *Store) error { return s.StoreLogs([]*raft.Log{{Index: 1}}) },
		"delete": func(s *Store) error { return s.DeleteRange(1, 1) },
		"term":   func(s *Store) error { return s.SetUint64([]byte("CurrentTerm"), 9) },
		"vote":   func(s *Store) error { return s.Set([]byte(keyLastVoteCand), []byte("a")) },
	} {
		t.Run(name, func(t *testing.T) {
			calls := 0
			s, fatal := openStore(t, t.TempDir(), func(string) error {
				if calls++; calls == 1 {
					return eio
				}
				return nil
			})
			if err := write(s); !errors.Is(err, eio) {
				t.Fatalf("got %v", err)
			}
			for _, again := range []func() error{
				func() error { return write(s) },
				func() error { return s.StoreLogs([]*raft.Log{{Index: 2}}) },
				func() error { return s.SetUint64([]byte(keyLastVoteTerm), 1) },
			} {
				if err := again(); !errors.Is(err, eio) {
					t.Errorf("a write after the failure: got %v", err)
				}
			}
			if len(*fatal) != 1 || !errors.Is((*fatal)[0], eio) || calls != 1 {
				t.Errorf("Fatal got %v, %d writes reached the disk", *fatal, calls)
			}
		})
	}
}

func TestEveryFlippedBitOfAnEntryIsSeen(t *testing.T) {
	l := raft.Log{Index: 7, Term: 3, Type: raft.LogCommand, Data: []byte("payload")}
	want := checksum(&l)
	for bit := range 8 * len(l.Data) {
		flipped := l
		flipped.Data = bytes.Clone(l.Data)
		flipped.Data[bit/8] ^= 1 << (bit % 8)
		if bytes.Equal(checksum(&flipped), want) {
			t.Errorf("bit %d of the payload is not covered", bit)
		}
	}
	for name, other := range map[string]raft.Log{
		"index": {Index: 8, Term: 3, Data: l.Data},
		"term":  {Index: 7, Term: 4, Data: l.Data},
		"type":  {Index: 7, Term: 3, Type: raft.LogNoop, Data: l.Data},
	} {
		if bytes.Equal(checksum(&other), want) {
			t.Errorf("the %s is not covered", name)
		}
	}
}

// Nor does it panic when it sets the term that is there already, after another write has failed.
func TestSameTermAfterAFailedWrite(t *testing.T) {
	s, _ := openStore(t, t.TempDir(), func(what string) error {
		if what == "delete" {
			return errors.New("input/output error")
		}
		return nil
	})
	if err := s.Begin(); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(1, 1); err == nil {
		t.Fatal("the write did not fail")
	}
	returned, ended := false, make(chan struct{})
	go func() { // as Raft's main loop
		defer close(ended)
		_ = s.SetUint64([]byte(KeyCurrentTerm), 0)
		returned = true
	}()
	if <-ended; returned {
		t.Error("Raft was told, and would panic")
	}
}

// A long range goes in steps, oldest first; the end of a log that a new leader replaces
// goes at once.
func TestDeleteRangeInSteps(t *testing.T) {
	transactions := 0
	s, _ := openStore(t, t.TempDir(), func(what string) error {
		if what == "delete" {
			transactions++
		}
		return nil
	})
	var logs []*raft.Log
	for i := range uint64(3*deleteStep + 10) {
		logs = append(logs, &raft.Log{Index: i + 1})
	}
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	check := func(first, last uint64, wantTransactions int) {
		t.Helper()
		gotFirst, err1 := s.FirstIndex()
		gotLast, err2 := s.LastIndex()
		if gotFirst != first || gotLast != last || err1 != nil || err2 != nil || transactions != wantTransactions {
			t.Errorf("got %d to %d after %d transactions (%v %v), want %d to %d after %d",
				gotFirst, gotLast, transactions, err1, err2, first, last, wantTransactions)
		}
	}
	if err := s.DeleteRange(1, 2*deleteStep+5); err != nil {
		t.Fatal(err)
	}
	check(2*deleteStep+6, 3*deleteStep+10, 3)
	if err := s.DeleteRange(2*deleteStep+8, 3*deleteStep+10); err != nil {
		t.Fatal(err)
	}
	check(2*deleteStep+6, 2*deleteStep+7, 4)
}

// TestCutLog: a log whose end is missing is refused; bbolt would crash of it.
func TestCutLog(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, LogName)
	s, _ := openStore(t, dir, func(string) error { return nil })
	for i := range uint64(100) {
		if err := s.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 4096)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{info.Size() / 2, 3 * 4096, 100} {
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
		if _, err := openBolt(path, lockWait); err == nil {
			t.Errorf("a log cut to %d bytes of %d is opened", size, info.Size())
		} else {
			t.Log(err)
		}
	}
}
