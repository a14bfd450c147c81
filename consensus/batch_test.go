package consensus

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
)

// fakeRaft notes the entries that it is given, as "a+b c": two entries, of two commands
// and of one.
type fakeRaft struct{ entries []string }

func (f *fakeRaft) apply(entry []byte) raft.ApplyFuture {
	f.entries = append(f.entries, strings.Join(strings.Fields(string(entry[1:])), "+"))
	return nil
}

func (f *fakeRaft) take() string {
	defer func() { f.entries = nil }()
	return strings.Join(f.entries, " ")
}

func TestBatch(t *testing.T) {
	var r fakeRaft
	b := newBatch(r.apply)
	add := func(commands ...string) {
		for _, c := range commands {
			b.add(proposal{command: []byte(c), done: make(chan answer, 1)})
		}
	}
	check := func(step, want string) {
		t.Helper()
		if got := r.take(); got != want {
			t.Errorf("%s: Raft was given %q, want %q", step, got, want)
		}
	}
	big := strings.Repeat("x", maxEntryBytes-1)
	add("a")
	check("the first goes at once", "a")
	add("b", "c")
	check("while it is written others wait", "")
	b.entriesWritten()
	check("then they go together", "b+c")
	b.entryAnswered()
	add("d")
	check("an answer to an earlier entry is no write", "")
	b.entriesWritten()
	check("the next write ends", "d")
	b.entriesWritten()
	check("nothing waits", "")
	add(big, "e", "f", "g")
	check("an entry has a size", big)
	b.entriesWritten()
	check("the rest", "e+f+g")
	add("h")
	b.entryAnswered() // b+c
	b.entryAnswered() // d
	b.entryAnswered() // big
	check("one is still in hand", "")
	b.entryAnswered() // e+f+g, that failed and was never written
	check("a failure frees the way", "h")
}

func TestBatchIsBounded(t *testing.T) {
	var r fakeRaft
	b := newBatch(r.apply)
	var all []proposal
	for i := range 3 * maxEntries {
		p := proposal{command: bytes.Repeat([]byte{'a' + byte(i%26)}, maxEntryBytes), done: make(chan answer, 1)}
		all = append(all, p)
		b.add(p)
	}
	b.entriesWritten()
	if len(r.entries) != maxEntries || len(b.entries) != maxEntries {
		t.Fatalf("Raft was given %d entries, want %d", len(r.entries), maxEntries)
	}
	<-b.entries
	b.entryAnswered()
	if len(r.entries) != maxEntries {
		t.Fatal("an entry was given to Raft while it writes")
	}
	b.entriesWritten()
	if len(r.entries) != maxEntries+1 {
		t.Fatalf("Raft was given %d entries, want one more", len(r.entries))
	}
	empty := b.close()
	late := proposal{done: make(chan answer, 1)}
	b.add(late)
	for i, p := range append(all[maxEntries+1:], late) {
		select {
		case a := <-p.done:
			if api.CodeOf(a.err) != api.CodeUnavailable {
				t.Errorf("proposal %d: got %v", i, a.err)
			}
		default:
			t.Errorf("proposal %d was not refused", i)
		}
	}
	for range maxEntries {
		select {
		case <-empty:
			t.Fatal("empty with answers outstanding")
		default:
		}
		b.entryAnswered()
	}
	<-empty
	if len(r.entries) != maxEntries+1 {
		t.Error("an entry was given to Raft after close")
	}
	<-b.close()
}
