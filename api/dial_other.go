//go:build !linux

package api

// pin returns the path itself: servers run on Linux only.
func pin(path string) (string, func(), error) { return path, func() {}, nil }
