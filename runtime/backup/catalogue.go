package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	nameLayout   = "20060102T150405.000Z"
	incomplete   = ".incomplete"
	maxCatalogue = 256 << 20 // over a million instances
)

// Backup is what a listing tells about a catalogue.
type Backup struct {
	Time     time.Time // UTC, in whole milliseconds
	Complete bool
}

// Name returns the time in a form that sorts.
func (b Backup) Name() string { return b.Time.UTC().Format(nameLayout) }

func (b Backup) object() string {
	if b.Complete {
		return path.Join(backupsDir, b.Name())
	}
	return path.Join(backupsDir, b.Name()+incomplete)
}

// Catalogue names all that belongs to one backup. It depends on no other catalogue.
type Catalogue struct {
	Time      time.Time   `json:"time"`
	Cluster   string      `json:"cluster"`
	State     []chunks.ID `json:"state,omitempty"`
	Bundles   []chunks.ID `json:"bundles,omitempty"`
	Instances []Entry     `json:"instances,omitempty"`
	// Missing names the instances that could not be saved. They may have an older Entry.
	Missing []string `json:"missing,omitempty"`
	// Repair says that damage was found, so the next backup must overwrite the chunks that it sends.
	Repair bool `json:"repair,omitempty"`
	// TakenOver is the time of the first backup after the last take-over from another cluster.
	TakenOver time.Time `json:"taken_over,omitzero"`
}

// Entry is the picture of one instance.
type Entry struct {
	Instance string    `json:"instance"`
	Picture  chunks.ID `json:"picture"`
	Time     time.Time `json:"time"`
	Size     int64     `json:"size"`
}

func (c *Catalogue) backup() Backup {
	return Backup{c.Time.UTC().Truncate(time.Millisecond), len(c.Missing) == 0}
}

func (c *Catalogue) pack() (packed []byte, err error) {
	if c.Time.IsZero() {
		return nil, errors.New("the catalogue has no time")
	}
	text, err := json.Marshal(c)
	if len(text) > maxCatalogue {
		return nil, fmt.Errorf("the catalogue has %d bytes, want at most %d", len(text), maxCatalogue)
	}
	for piece := range slices.Chunk(text, chunks.MaxSize) { // frames in a row are a zstd stream
		packed = append(packed, chunks.Pack(piece).Packed...)
	}
	return packed, err
}

func (c *Catalogue) unpack(packed []byte) error {
	text, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxCatalogue))
	if err != nil {
		return err
	}
	defer text.Close()
	return json.NewDecoder(io.LimitReader(text, maxCatalogue)).Decode(c)
}

// List returns the backups, oldest first.
func (r *Repository) List(ctx context.Context) ([]Backup, error) {
	backups, err := r.list(ctx)
	if err == nil && len(backups) == 0 { // a directory that is not mounted is empty too
		if err := r.verify(ctx); err != nil {
			return nil, fmt.Errorf("list the backups in %s: %w", r.url, err)
		}
	}
	return backups, err
}

func (r *Repository) list(ctx context.Context) ([]Backup, error) {
	var backups []Backup
	err := r.storage.list(ctx, backupsDir, func(o object) {
		name, lacks := strings.CutSuffix(path.Base(o.name), incomplete)
		at, err := time.Parse(nameLayout, name)
		if b := (Backup{at, !lacks}); err == nil && b.object() == o.name {
			backups = append(backups, b)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the backups in %s: %w", r.url, err)
	}
	slices.SortFunc(backups, func(a, b Backup) int { return a.Time.Compare(b.Time) })
	return backups, nil
}

// Read returns a backup's catalogue. Its error is fs.ErrNotExist for a forgotten backup.
func (r *Repository) Read(ctx context.Context, b Backup) (*Catalogue, error) {
	var c Catalogue
	packed, err := r.read(ctx, b.object(), maxCatalogue)
	if err == nil {
		if err = c.unpack(packed); err != nil {
			err = fmt.Errorf("%w: %w", errUnreadable, err)
		}
	}
	if err == nil && c.backup().object() != b.object() {
		err = fmt.Errorf("%w: it was written as %s", errUnreadable, c.backup().object())
	}
	if err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", b.object(), r.url, err)
	}
	return &c, nil
}
