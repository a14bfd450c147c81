package proc

import (
	"errors"
	"os"
	"strconv"
	"syscall"
	"testing"
)

func TestOpenTakesNoThreadForAProcess(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil || len(threads) < 2 {
		t.Fatalf("%d threads, %v", len(threads), err)
	}
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		want := os.ErrProcessDone
		if id == os.Getpid() {
			want = nil
		}
		fd, err := Open(id)
		if !errors.Is(err, want) {
			t.Errorf("thread %d of process %d: %v, want %v", id, os.Getpid(), err, want)
		}
		if err == nil {
			_ = syscall.Close(fd)
		}
	}
}
