//go:build !linux

package chunks

import "errors"

// freeSpace fails: only servers have a store, and they run on Linux.
func freeSpace(string) (int64, error) { return 0, errors.ErrUnsupported }
