package disk

import (
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// fakeSpace is a disk of which a test says how much is free.
type fakeSpace struct{ free atomic.Int64 }

func (f *fakeSpace) ask(string) (api.Size, error) {
	n := f.free.Load()
	if n < 0 {
		return 0, errors.New("no such disk")
	}
	return api.Size(n), nil
}

func TestReserve(t *testing.T) {
	const reserve, low = 8 * api.KiB, 4 * api.KiB
	var free fakeSpace
	d := &space{dir: t.TempDir(), lowWater: low, reserve: reserve, free: free.ask, log: slog.New(slog.DiscardHandler)}
	for i, step := range []struct {
		free               api.Size
		holds, mayBeFilled bool
	}{
		{reserve + low - 1, false, false}, // too little to take it
		{reserve + low, true, true},       // this much is free before it is taken
		{low, true, true},                 // and this much after
		{low - 1, true, false},            // below the low-water mark it stays
		{reserve / 4, true, false},        // to the last
		{reserve/4 - 1, false, false},     // given up
		{reserve + low - 1, false, false}, // what it gave up is not for writes
		{reserve + low, true, true},       // taken back
	} {
		free.free.Store(int64(step.free))
		err := d.writable()
		if ok := err == nil; ok != step.mayBeFilled {
			t.Errorf("step %d, %s free: writable: %v", i, step.free, err)
		}
		if err := d.tend(); err != nil {
			t.Fatal(err)
		}
		if d.holdsReserve() != step.holds {
			t.Errorf("step %d, %s free: holds the reserve: %v", i, step.free, d.holdsReserve())
		}
	}
	if st, err := os.Stat(d.reservePath()); err != nil || st.Size() != int64(reserve) {
		t.Errorf("the reserve: got %v %v", st, err)
	}
	free.free.Store(-1)
	if err := d.writable(); err == nil {
		t.Error("a disk that can't be measured is writable")
	}
	off := &space{dir: t.TempDir(), free: free.ask}
	if err := errors.Join(off.writable(), off.tend(), off.release()); err != nil {
		t.Errorf("switched off: got %v", err)
	}
}

func TestFill(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/zeros")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // a test's file
	const size = int64(2*api.MiB + 5)
	if err := fill(f, size); err != nil {
		t.Fatal(err)
	}
	if st, _ := f.Stat(); st.Size() != size {
		t.Errorf("got %d bytes, want %d", st.Size(), size)
	}
}
