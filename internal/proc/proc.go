// Package proc reads what /proc tells of the machine and its processes.
package proc

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// BootID names this boot of the machine; it is empty where the kernel does not tell.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// Stat is a part of /proc/PID/stat.
type Stat struct {
	State   byte
	Parent  int
	Group   int
	Session int
	Start   uint64 // clock ticks since boot
	Exit    int    // the wait status of a process that has ended; 0 also if this process may not know

	CPU      time.Duration // with that of the children that it has waited for
	Resident int64         // bytes
}

// Ended reports whether the process has ended: a zombie, or being removed.
func (s Stat) Ended() bool { return s.State == 'Z' || s.State == 'X' }

// ReadStat reads the state of a process.
func ReadStat(pid int) (Stat, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Stat{}, fmt.Errorf("read process state: %w", err)
	}
	return parseStat(b)
}

var errStat = errors.New("parse process state: not the format of proc(5)")

// parseStat reads the fields after the program's name. The name is in parentheses and may
// itself hold spaces and parentheses.
func parseStat(b []byte) (Stat, error) {
	i := bytes.LastIndexByte(b, ')')
	if i < 0 {
		return Stat{}, errStat
	}
	fields := strings.Fields(string(b[i+1:])) // fields[0] is field 3
	if len(fields) < 20 {
		return Stat{}, errStat
	}
	parent, err0 := strconv.Atoi(fields[1])
	group, err1 := strconv.Atoi(fields[2])
	session, err2 := strconv.Atoi(fields[3])
	start, err3 := strconv.ParseUint(fields[19], 10, 64)
	if err := errors.Join(err0, err1, err2, err3); err != nil || len(fields[0]) != 1 {
		return Stat{}, errStat
	}
	exit := 0
	if len(fields) >= 50 {
		exit, _ = strconv.Atoi(fields[49])
	}
	s := Stat{State: fields[0][0], Parent: parent, Group: group, Session: session, Start: start, Exit: exit, CPU: ticks(fields[11:15]...)}
	if len(fields) >= 22 {
		pages, _ := strconv.ParseInt(fields[21], 10, 64)
		s.Resident = pages * int64(os.Getpagesize())
	}
	return s, nil
}
