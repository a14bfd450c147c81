//go:build chaosclock

package main

import (
	"os"
	"sync/atomic"
	"time"
	"unsafe"
)

// clock returns a clock that is wrong by the duration in the file that TENEMENT_CHAOS_CLOCK names. The
// file may change at any time. Only the builds of e2e/chaos have this clock.
func clock() func() time.Time {
	var off atomic.Int64
	go func() {
		for {
			b, _ := os.ReadFile(os.Getenv("TENEMENT_CHAOS_CLOCK")) // none: on time
			d, _ := time.ParseDuration(string(b))
			off.Store(int64(d / time.Second))
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return func() time.Time { return stepped(time.Now(), off.Load()) }
}

// stepped moves the wall clock of a time and leaves its monotonic reading, as when somebody has set
// the machine's clock. No function of package time does that.
func stepped(t time.Time, seconds int64) time.Time {
	wall := (*uint64)(unsafe.Pointer(&t)) // 1 bit, 33 bits of seconds since 1885, 30 bits of nanoseconds
	*wall += uint64(seconds) << 30
	return t
}
