//go:build !linux && !darwin

package bundle

import "io/fs"

func stampOf(info fs.FileInfo) stamp { return stamp{modified: info.ModTime().UnixNano()} }
