package bundle

import (
	"io/fs"
	"syscall"
)

func stampOf(info fs.FileInfo) stamp {
	st := info.Sys().(*syscall.Stat_t)
	return stamp{modified: info.ModTime().UnixNano(), changed: st.Ctimespec.Nano(), inode: int64(st.Ino)}
}
