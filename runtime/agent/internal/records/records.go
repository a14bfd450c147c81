// Package records keeps what the next ten must know about each process in order to go on
// with it.
package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Record is what is known of one process. It is written before the program is started,
// again once its handle is known, and again when it accepts connections. It survives kill -9
// of ten; it need not survive a power cut, which ends the program too: BootID voids it.
type Record struct {
	Ref    api.Ref       `json:"ref"`
	BootID string        `json:"boot_id"`
	Start  string        `json:"start"` // names the start
	Driver api.Isolation `json:"driver"`
	// Handle is null until the driver has answered.
	Handle *driver.Handle `json:"handle,omitempty"`

	Port     int           `json:"port,omitempty"`
	Socket   string        `json:"socket,omitempty"`
	Endpoint *api.Endpoint `json:"endpoint,omitempty"` // null until it accepts connections

	// Network is the id of its private network, in which Port is. Exposed are the ports that its image names.
	Network string `json:"network,omitempty"`
	Exposed []int  `json:"exposed,omitempty"`

	ServiceRevision uint64       `json:"service_revision,omitempty"`
	SpecSum         string       `json:"spec_sum,omitempty"` // of what the program was started from
	StopTimeout     api.Duration `json:"stop_timeout,omitempty"`
	Restarts        int          `json:"restarts,omitempty"`
	Recent          []time.Time  `json:"recent,omitempty"` // the newest few
	Ephemeral       bool         `json:"ephemeral,omitempty"`
	// ToSleep says that the process was being put to sleep.
	ToSleep bool `json:"to_sleep,omitempty"`
	// Fence says that the process must not outlive its node's lease.
	Fence bool `json:"fence,omitempty"`
	// Command marks a process of 'ten exec'. Its Ref is made up, so that an older ten adopts it for no instance.
	Command bool `json:"command,omitempty"`

	// Program is the revision as [api.Service.Program] has it.
	Program uint64 `json:"program,omitempty"`
	// Bundle is the digest that it runs from. Copy names its copy at level process.
	Bundle string `json:"bundle,omitempty"`
	Copy   string `json:"copy,omitempty"`
	// StopSignal is the number of the signal that its image names.
	StopSignal int `json:"stop_signal,omitempty"`
	// Trial says that the program gets no request before it has passed a health check.
	Trial bool `json:"trial,omitempty"`
	// Proving says that a sleeper was started only to prove a revision.
	Proving bool `json:"proving,omitempty"`

	slot int64 // where it is in the file, from 1; 0 not yet
}

const (
	slotSize      = 4096
	fileName      = "instances"
	recentlyMost  = 16 // restarts kept in a record
	checksumWidth = 9  // 8 hex digits and a blank
)

// File is a file of slots, one for each process. A save is one small write into the
// page cache, which kill -9 can't tear and which costs a microsecond. A new file, or a
// rename over an old one, costs ext4 a millisecond of every wake.
//
// A slot is the checksum of a line of JSON, the line, and whatever was there before. A
// free one begins with a newline.
type File struct {
	mu     sync.Mutex
	f      *os.File
	slots  int64 // in the file
	free   []int64
	fenced map[int64]struct{} // slots of what must not outlive the lease
}

// Open opens the file in dir, or makes one.
func Open(dir string) (*File, error) {
	f, err := os.OpenFile(filepath.Join(dir, fileName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open run records: %w", err)
	}
	return &File{f: f, fenced: make(map[int64]struct{})}, nil
}

// Load returns every record, and makes every other slot free. It is called once, first.
// damaged is told of a record that a power cut has torn: its process can't be found.
func (d *File) Load(damaged func(slot int64, err error)) ([]*Record, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	b, err := io.ReadAll(d.f)
	if err != nil {
		return nil, fmt.Errorf("read run records: %w", err)
	}
	var errs []error
	all := parse(b, func(slot int64, err error) {
		damaged(slot, err)
		_, err = d.f.WriteAt([]byte{'\n'}, (slot-1)*slotSize)
		errs = append(errs, err)
	})
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("remove damaged run record: %w", err)
	}
	for _, r := range all {
		for d.slots++; d.slots < r.slot; d.slots++ {
			d.free = append(d.free, d.slots)
		}
		d.note(r)
	}
	if err := d.f.Truncate(d.slots * slotSize); err != nil {
		return nil, fmt.Errorf("shrink run records: %w", err)
	}
	return all, nil
}

// Read returns the records in dir without a change to the file. damaged is told of those that
// are torn, or just being written.
func Read(dir string, damaged func(slot int64, err error)) ([]*Record, error) {
	b, err := os.ReadFile(filepath.Join(dir, fileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read run records: %w", err)
	}
	return parse(b, damaged), nil
}

func parse(b []byte, damaged func(slot int64, err error)) (all []*Record) {
	slot := int64(0)
	for line := range slices.Chunk(b, slotSize) {
		slot++
		switch r, err := parseSlot(line); {
		case err != nil:
			damaged(slot, err)
		case r != nil:
			r.slot = slot
			all = append(all, r)
		}
	}
	return all
}

// parseSlot returns nil for a free slot.
func parseSlot(b []byte) (*Record, error) {
	line, _, ok := bytes.Cut(b, []byte{'\n'})
	if len(line) == 0 || line[0] == 0 {
		return nil, nil // free, or a hole in the file
	}
	if !ok || len(line) <= checksumWidth || string(line[:checksumWidth]) != checksum(line[checksumWidth:]) {
		return nil, errors.New("wrong checksum")
	}
	r := new(Record)
	if err := json.Unmarshal(line[checksumWidth:], r); err != nil {
		return nil, fmt.Errorf("decode: %w", err)
	}
	return r, nil
}

func checksum(b []byte) string { return fmt.Sprintf("%08x ", crc32.ChecksumIEEE(b)) }

// Save writes the record, into a slot of its own the first time.
func (d *File) Save(r *Record) error {
	c := *r
	c.Recent = c.Recent[max(0, len(c.Recent)-recentlyMost):]
	b, err := json.Marshal(&c)
	if err != nil {
		return fmt.Errorf("encode run record: %w", err)
	}
	line := append(append([]byte(checksum(b)), b...), '\n')
	if len(line) > slotSize {
		return fmt.Errorf("write run record: it has %d bytes, at most %d fit", len(line), slotSize)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if r.slot == 0 {
		if n := len(d.free); n > 0 {
			r.slot, d.free = d.free[n-1], d.free[:n-1]
		} else {
			d.slots++
			r.slot = d.slots
		}
	}
	if _, err := d.f.WriteAt(line, (r.slot-1)*slotSize); err != nil {
		return fmt.Errorf("write run record: %w", err)
	}
	d.note(r)
	return nil
}

// note counts the record among the fenced ones, or not. d.mu is held.
func (d *File) note(r *Record) {
	if r.Fence {
		d.fenced[r.slot] = struct{}{}
	} else {
		delete(d.fenced, r.slot)
	}
}

// Remove frees the record's slot.
func (d *File) Remove(r *Record) error {
	if r.slot == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := d.f.WriteAt([]byte{'\n'}, (r.slot-1)*slotSize); err != nil {
		return fmt.Errorf("remove run record: %w", err)
	}
	d.free = append(d.free, r.slot)
	delete(d.fenced, r.slot)
	r.slot = 0
	return nil
}

// AnyFenced reports whether there is a record of a process that must not outlive the lease.
func (d *File) AnyFenced() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.fenced) > 0
}

// Close closes the file, which stays.
func (d *File) Close() error {
	if err := d.f.Close(); err != nil {
		return fmt.Errorf("close run records: %w", err)
	}
	return nil
}
