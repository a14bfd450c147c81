package records

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

func sampleRecord(id string) *Record {
	return &Record{
		Ref: api.Ref{Service: "web", ID: id}, BootID: "b", Start: "s", Driver: api.IsolationProcess,
		Handle: &driver.Handle{Driver: api.IsolationProcess, PID: 7, StartTime: 9, BootID: "b", Start: "s"},
		Port:   30001, Socket: "/s", Endpoint: &api.Endpoint{Network: "tcp", Address: "127.0.0.1:30001"},
		ServiceRevision: 4, SpecSum: "sum", StopTimeout: api.Seconds(3), Restarts: 2, Recent: []time.Time{time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)},
		Ephemeral: true, ToSleep: true,
	}
}

func reopen(t *testing.T, d *File, dir string) (*File, []*Record, error) {
	t.Helper()
	if d != nil {
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	d, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	var damaged []error
	all, err := d.Load(func(slot int64, err error) { damaged = append(damaged, fmt.Errorf("slot %d: %w", slot, err)) })
	return d, all, errors.Join(err, errors.Join(damaged...))
}

func TestRecords(t *testing.T) {
	dir := t.TempDir()
	d, all, err := reopen(t, nil, dir)
	if err != nil || len(all) != 0 {
		t.Fatal(all, err)
	}
	one, two, three := sampleRecord("one"), sampleRecord("two"), sampleRecord("three")
	if err := errors.Join(d.Save(one), d.Save(two), d.Save(three), d.Remove(one)); err != nil {
		t.Fatal(err)
	}
	two.Port = 1
	two.Recent = nil // shorter than what is there
	if err := d.Save(two); err != nil {
		t.Fatal(err)
	}
	d, all, err = reopen(t, d, dir)
	if err != nil || len(all) != 2 || !reflect.DeepEqual(all[0], two) || !reflect.DeepEqual(all[1], three) {
		t.Fatalf("got %v, %v", all, err)
	}
	four := sampleRecord("four")
	if err := d.Save(four); err != nil || four.slot != 1 {
		t.Errorf("in slot %d, want the free one: %v", four.slot, err)
	}
	if err := errors.Join(d.Remove(all[1]), d.Remove(all[1])); err != nil {
		t.Fatal(err)
	}
	d, all, err = reopen(t, d, dir)
	if fi, statErr := os.Stat(filepath.Join(dir, fileName)); err != nil || statErr != nil || len(all) != 2 || fi.Size() != 2*slotSize {
		t.Errorf("got %v, %v, %v", all, fi, errors.Join(err, statErr))
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedRecord is told of, and does not keep the others from being found.
func TestDamagedRecord(t *testing.T) {
	dir := t.TempDir()
	d, _, _ := reopen(t, nil, dir)
	one, two := sampleRecord("one"), sampleRecord("two")
	if err := errors.Join(d.Save(one), d.Save(two)); err != nil {
		t.Fatal(err)
	}
	if _, err := d.f.WriteAt([]byte("x"), 100); err != nil {
		t.Fatal(err)
	}
	d, all, err := reopen(t, d, dir)
	if err == nil || !strings.Contains(err.Error(), "slot 1: wrong checksum") || len(all) != 1 || all[0].Ref.ID != "two" {
		t.Errorf("got %v, %v", all, err)
	}
	d, all, err = reopen(t, d, dir)
	if err != nil || len(all) != 1 {
		t.Errorf("told of twice: %v, %v", all, err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRecordLimits(t *testing.T) {
	d, _, _ := reopen(t, nil, t.TempDir())
	defer func() { _ = d.Close() }()
	r := sampleRecord("one")
	r.Recent = make([]time.Time, 1000)
	if err := d.Save(r); err != nil {
		t.Errorf("a long history does not fit: %v", err)
	}
	r.Socket = "/" + strings.Repeat("x", slotSize)
	if err := d.Save(r); err == nil || !strings.Contains(err.Error(), "at most 4096 fit") {
		t.Errorf("error %v", err)
	}
}

// FuzzSlot: whatever is in the file, reading it does not panic, and what a checksum
// vouches for is a record.
func FuzzSlot(f *testing.F) {
	f.Add([]byte("\n"))
	f.Add([]byte("00000000 {}\n"))
	f.Add([]byte(checksum([]byte(`{"ref":"web:one"}`)) + `{"ref":"web:one"}` + "\nrest"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := parseSlot(b); err == nil && r != nil && r.Ref != (api.Ref{}) && r.Ref.Validate() != nil {
			t.Errorf("accepted %+v", r)
		}
	})
}
