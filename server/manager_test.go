package server

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/proxy/front"
)

// TestServiceManager plays systemd: it hears that the server serves, answers, which process
// serves after an upgrade, and the end.
func TestServiceManager(t *testing.T) {
	ln, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(tempDir(t), "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	words, alive := make(chan string, 10), make(chan string, 1)
	go func() { // all the time, as systemd does
		b := make([]byte, 100)
		for {
			n, err := ln.Read(b)
			if err != nil {
				return
			}
			if word := string(b[:n]); word != "WATCHDOG=1" {
				words <- word
				continue
			}
			select {
			case alive <- "":
			default:
			}
		}
	}()
	next := func(of chan string) string {
		t.Helper()
		select {
		case word := <-of:
			return word
		case <-time.After(time.Minute):
			t.Fatal("nothing more is heard")
			return ""
		}
	}
	lives := func() {
		t.Helper()
		for range 2 { // one may be of before
			next(alive)
		}
	}
	t.Setenv("NOTIFY_SOCKET", ln.LocalAddr().String())
	t.Setenv("WATCHDOG_USEC", "60000")
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	s := startServer(t, tempDir(t))
	if word := next(words); word != "READY=1" {
		t.Fatalf("heard %q first", word)
	}
	lives()

	t.Setenv(envDir, s.dir)
	t.Setenv(envMode, takesOver)
	call := notified(t)
	result, err := s.client.Upgrade(t.Context(), api.UpgradeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	successor := call()
	<-s.done
	heard := []string{next(words), next(words)} // in any order: two processes speak
	if got := strings.Join(heard, " "); !strings.Contains(got, "READY=1") || !strings.Contains(got, "MAINPID="+strconv.Itoa(result.PID)) {
		t.Errorf("heard %q of the upgrade to process %d", got, result.PID)
	}
	if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", result.PID)); err != nil || strings.Fields(string(stat))[3] != strconv.Itoa(os.Getppid()) {
		t.Errorf("the successor is not a child of the service manager %d, which would not wait for its end: %s, %v", os.Getppid(), stat, err)
	}
	lives() // the successor: nobody else is left
	_ = successor.Close()
	if word := next(words); word != "STOPPING=1" {
		t.Errorf("heard %q at the end", word)
	}
}

// TestPortForVisitorsIsAsked: one that is served by nobody is no sign of life, whatever the admin
// socket says; one that turns us away is, and one that never could be reached says nothing.
func TestPortForVisitorsIsAsked(t *testing.T) {
	ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", nettest.ReservePort(t)))
	if err != nil {
		t.Fatal(err)
	}
	s := &server{doors: []*door{{name: listenerHTTP, Listener: ln}}, bound: front.NewBound(front.BoundConfig{})}
	until(t, func() bool { // on a busy machine the time may run out before the port is reached
		err = s.askPort(t.Context(), 50*time.Millisecond)
		return s.reachable
	})
	if err == nil {
		t.Error("a port that nobody serves passes for alive")
	}
	var turningAway sync.WaitGroup
	turningAway.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			_ = conn.Close()
		}
	})
	if err := s.askPort(t.Context(), time.Minute); err != nil {
		t.Errorf("turned away: %v", err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	turningAway.Wait()
	if err := s.askPort(t.Context(), time.Minute); err == nil {
		t.Error("a port that is closed passes for alive")
	}
	s.reachable = false
	if err := s.askPort(t.Context(), time.Minute); err != nil {
		t.Errorf("never reached: %v", err)
	}
}
