//go:build linux

package proc

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestParseStat(t *testing.T) {
	// Fields 3 to 52 of proc(5).
	fields := strings.Fields("S 1 41 40" + strings.Repeat(" 0", 15) + " 777" + strings.Repeat(" 1", 29) + " 9")
	line := "42 (a) b) " + strings.Join(fields, " ") + "\n"
	if len(fields) != 50 || fields[22-3] != "777" {
		t.Fatal(line)
	}
	got, err := parseStat([]byte(line))
	if want := (Stat{'S', 1, 41, 40, 777, 9, 0, int64(os.Getpagesize())}); err != nil || got != want {
		t.Errorf("parseStat = %+v, %v, want %+v", got, err, want)
	}
	for _, bad := range []string{"", "42 (a", "42 (a) S", "42 (a) S" + strings.Repeat(" x", 50)} {
		if got, err := parseStat([]byte(bad)); err == nil {
			t.Errorf("parseStat(%q) = %+v", bad, got)
		}
	}
}

func TestOwnStat(t *testing.T) {
	got, err := ReadStat(os.Getpid())
	if err != nil || got.Group != syscall.Getpgrp() || got.Start == 0 || got.Ended() {
		t.Errorf("ReadStat = %+v, %v", got, err)
	}
}

func FuzzParseStat(f *testing.F) {
	if b, err := os.ReadFile("/proc/self/stat"); err == nil {
		f.Add(b)
	}
	f.Add([]byte("1 () Z 1 1 1"))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = parseStat(b) })
}
