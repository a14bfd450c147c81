package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const baseHeader = "tenement base 1\n"

// key is the secret of a base's page sums.
type key [32]byte

// stamp is what stat says of a file's content. It leaves out the device, which changes with a mount.
type stamp struct{ inode, size, modified, changed int64 }

// SaveBase writes what a later capture needs to send only changes. The file may be lost or damaged
// at any time, so it is not synced.
func (p *Picture) SaveBase(path string) error {
	if p.key == nil {
		return errors.New("save base: the picture was not captured here")
	}
	b := appendNumbers(append([]byte(baseHeader), p.key[:]...), int64(len(p.manifest)))
	for _, m := range p.manifest {
		b = append(appendNumbers(append(b, m.id[:]...), int64(len(m.text))), m.text...)
	}
	for _, e := range p.entries {
		if c := e.content; c != nil {
			var settled int64
			if c.settled {
				settled = 1
			}
			b = append(appendNumbers(b, c.stamp.inode, c.stamp.size, c.stamp.modified, c.stamp.changed, settled), c.sums...)
		}
	}
	if err := overwrite(path, binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))); err != nil {
		return fmt.Errorf("save base: %w", err)
	}
	return nil
}

// overwrite writes in place, and the checksum shows a torn file. A rename would make ext4 write at
// once, and a crash would leave a temporary file.
func overwrite(path string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Truncate(int64(len(b))), f.Close())
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// LoadBase reads what [Picture.SaveBase] wrote. It returns nil if the file is missing or damaged.
func LoadBase(path string) *Picture {
	b, err := os.ReadFile(path)
	end := len(b) - crc32.Size
	if err != nil || end < len(baseHeader) || !bytes.HasPrefix(b, []byte(baseHeader)) ||
		binary.BigEndian.Uint32(b[end:]) != crc32.ChecksumIEEE(b[:end]) {
		return nil
	}
	r := baseReader{rest: b[len(baseHeader):end]}
	var k key
	copy(k[:], r.bytes(int64(len(k))))
	var id chunks.ID
	texts := map[chunks.ID][]byte{}
	for n := r.number(); n > 0 && !r.short; n-- {
		copy(id[:], r.bytes(int64(len(id))))
		texts[id] = r.bytes(r.number())
	}
	p, err := parse(id, func(id chunks.ID) ([]byte, error) { return texts[id], nil })
	if err != nil {
		return nil
	}
	for _, e := range p.entries {
		if c := e.content; c != nil {
			c.stamp, c.settled = stamp{r.number(), r.number(), r.number(), r.number()}, r.number() == 1
			var size int64
			for _, x := range c.extents {
				size += x.sumBytes()
			}
			c.sums = r.bytes(size)
		}
	}
	if r.short || len(r.rest) > 0 {
		return nil
	}
	p.key = &k
	return p
}

type baseReader struct {
	rest  []byte
	short bool
}

func (r *baseReader) bytes(n int64) (b []byte) {
	if r.short = r.short || n < 0 || n > int64(len(r.rest)); !r.short {
		b, r.rest = r.rest[:n:n], r.rest[n:]
	}
	return b
}

func (r *baseReader) number() int64 {
	n, size := binary.Varint(r.rest)
	r.short = r.short || size == 0
	r.bytes(int64(size))
	return n
}
