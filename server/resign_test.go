package server

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// TestReplacedResigns: a server that was replaced, and still has a request under way, is no longer
// the one that tells the service manager that all is well.
func TestReplacedResigns(t *testing.T) {
	ln, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(tempDir(t), "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	raw, err := ln.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1) }); cerr != nil || err != nil {
		t.Fatal(cerr, err)
	}
	t.Setenv("NOTIFY_SOCKET", ln.LocalAddr().String())
	t.Setenv("WATCHDOG_USEC", "60000")
	t.Setenv("WATCHDOG_PID", fmt.Sprint(os.Getpid()))
	senders := watchdogSenders(t, ln)
	s, _ := startBusy(t)

	t.Setenv(envDir, s.dir)
	t.Setenv(envMode, takesOver)
	call := notified(t)
	result, err := s.client.Upgrade(t.Context(), api.UpgradeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer call().Close() //nolint:errcheck // ends the successor

	// A last report of the old process may be under way. If it went on, the two would take turns.
	until(t, func() bool {
		all := senders()
		return len(all) >= 20 && !slices.ContainsFunc(all[len(all)-20:], func(pid int) bool { return pid != result.PID })
	})
	select {
	case <-s.done:
		t.Error("the server has ended with a request under way")
	default:
	}
}

// watchdogSenders reads the socket until it is closed, because a full socket holds up its senders.
// The function returns the pid of each report so far.
func watchdogSenders(t *testing.T, ln *net.UnixConn) func() []int {
	var mu sync.Mutex
	var pids []int
	var reading sync.WaitGroup
	t.Cleanup(func() { _ = ln.Close(); reading.Wait() })
	reading.Go(func() {
		said, oob := make([]byte, 100), make([]byte, unix.CmsgSpace(unix.SizeofUcred))
		for {
			n, o, _, _, err := ln.ReadMsgUnix(said, oob)
			if err != nil {
				return
			}
			messages, err := unix.ParseSocketControlMessage(oob[:o])
			if err != nil || len(messages) != 1 {
				t.Errorf("find sender: %v", err)
				return
			}
			if from, err := unix.ParseUnixCredentials(&messages[0]); err == nil && string(said[:n]) == "WATCHDOG=1" {
				mu.Lock()
				pids = append(pids, int(from.Pid))
				mu.Unlock()
			}
		}
	})
	return func() []int {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(pids)
	}
}
