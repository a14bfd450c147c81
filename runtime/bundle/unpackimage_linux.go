package bundle

import (
	"os"
	"runtime"
	"time"
)

// foreign reports whether an entry of an image is for another architecture than this machine's.
func foreign(entries []entry, e *entry) bool {
	return isImage(entries) && e.architecture() != runtime.GOARCH && (e.kind != kindDir || e.path != e.architecture())
}

func isImage(entries []entry) bool { return len(entries) > 0 && entries[0].perm != 0 }

// top returns the entry of a tree's own directory. An image has files that anybody may write, so no
// other user of the machine may enter it.
func top(entries []entry) *entry {
	if isImage(entries) {
		return &entry{kind: kindDir, attributes: attributes{perm: 0o700}}
	}
	return &entry{kind: kindDir}
}

// dateEntries gives the new files and the directories of an image their times.
func (u *unpacker) dateEntries() error {
	for _, e := range u.made {
		if e.perm == 0 {
			return nil
		}
		if err := os.Chtimes(u.path(e), time.Time{}, time.Unix(e.modified, 0)); err != nil {
			return err
		}
	}
	return nil
}

// aliasIntact reports whether a hard link still is the file that it names.
func (u *unpacker) aliasIntact(e *entry) bool {
	alias, err := os.Lstat(u.path(e))
	file, fileErr := os.Lstat(u.dir + "/" + e.target)
	return err == nil && fileErr == nil && os.SameFile(alias, file)
}
