//go:build !linux

package main

// platformHooks is empty: the server needs Linux.
func platformHooks() hooks { return hooks{} }

// guard reports that this process is no guard: guards need Linux.
func guard([]string) (code int, is bool) { return 0, false }
