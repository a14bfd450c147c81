package history

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// A file takes entries for fileAge, and up to a shelf's size divided by filesAShelf.
	fileAge     = 24 * time.Hour
	filesAShelf = 8
	// maxFile bounds what a query has in memory at once.
	maxFile = 2 << 20
)

// shelf is the files of one class, with an entry in JSON on each line.
type shelf struct {
	dir, name string
	most      int64  // bytes
	files     []file // oldest first
	// whole says that the last file ends with a whole line. Otherwise the next write ends that line.
	whole bool
}

type file struct {
	began int64 // in Unix milliseconds; part of its name
	size  int64
}

func openShelf(dir, name string, most int64) *shelf {
	sh := &shelf{dir: dir, name: name, most: most}
	found, _ := os.ReadDir(dir) // the first write makes it, or says what is wrong
	for _, f := range found {
		began, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(f.Name(), name+"-"), ".jsonl"), 10, 64)
		if err != nil || filepath.Base(sh.path(file{began: began})) != f.Name() {
			continue
		}
		if info, err := f.Info(); err == nil {
			sh.files = append(sh.files, file{began, info.Size()})
		}
	}
	slices.SortFunc(sh.files, func(a, b file) int { return cmp.Compare(a.began, b.began) })
	return sh
}

func (sh *shelf) path(f file) string {
	return filepath.Join(sh.dir, fmt.Sprintf("%s-%d.jsonl", sh.name, f.began))
}

func (sh *shelf) fileSize() int64 { return min(sh.most/filesAShelf, maxFile) }

// write appends entries, and returns how many of them are on disk.
func (sh *shelf) write(entries []Entry, now time.Time) (n int, err error) {
	for n < len(entries) {
		f := sh.current(now)
		var lines []byte
		if !sh.whole && f.size > 0 {
			lines = append(lines, '\n')
		}
		end, fromLog := n, false
		for ; end < len(entries) && (end == n || f.size+int64(len(lines)) < sh.fileSize()); end++ {
			if line, err := json.Marshal(&entries[end]); err == nil { // only a year beyond 9999 fails
				lines = append(append(lines, line...), '\n')
			}
			fromLog = fromLog || entries[end].Key != ""
		}
		if err := sh.appendTo(f, lines, fromLog); err != nil {
			return n, fmt.Errorf("write history: %w", err)
		}
		n = end
	}
	return n, nil
}

// current returns the file that takes the next entry.
func (sh *shelf) current(now time.Time) *file {
	began := now.UnixMilli()
	if len(sh.files) > 0 {
		last := &sh.files[len(sh.files)-1]
		if last.size < sh.fileSize() && began-last.began < fileAge.Milliseconds() {
			return last
		}
		began = max(began, last.began+1)
	}
	sh.files = append(sh.files, file{began: began})
	return &sh.files[len(sh.files)-1]
}

// appendTo writes all of the lines or none. Sync is for entries that the position will count as kept.
func (sh *shelf) appendTo(f *file, lines []byte, sync bool) error {
	if err := os.MkdirAll(sh.dir, 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(sh.path(*f), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = out.Write(lines); err == nil && sync {
		err = out.Sync()
	}
	if sh.whole = err == nil; sh.whole {
		f.size += int64(len(lines))
	} else {
		err = errors.Join(err, out.Truncate(f.size))
	}
	return errors.Join(err, out.Close())
}

// prune removes the oldest files while the shelf is too large, or their entries are from before oldest.
func (sh *shelf) prune(oldest time.Time) {
	var size int64
	for _, f := range sh.files {
		size += f.size
	}
	for len(sh.files) > 0 {
		f := sh.files[0]
		if size <= sh.most && time.UnixMilli(f.began).Add(fileAge).After(oldest) {
			return
		}
		if err := os.Remove(sh.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return // the next flush tries again
		}
		size, sh.files = size-f.size, sh.files[1:]
	}
}
