package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// cpuTime returns the user and system time that processes have used, as the scheduler counts it in
// nanoseconds. Threads that have ended count, and processes that have ended do not.
func cpuTime(pids []int) (used time.Duration) {
	for _, pid := range pids {
		var t unix.Timespec
		if clock := int32(^pid<<3 | 2); unix.ClockGettime(clock, &t) == nil { // as clock_getcpuclockid(3) makes it
			used += time.Duration(t.Nano())
		}
	}
	return used
}

// rss returns a process's resident memory in bytes.
func rss(pid int) int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0
	}
	pages, _ := strconv.ParseInt(strings.Fields(string(b))[1], 10, 64)
	return pages * int64(syscall.Getpagesize())
}
