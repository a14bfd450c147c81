//go:build linux

package drivertest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// listen is the program "listen": it has somebody listen and prints the port.
func listen(who string) error {
	switch who {
	case "self":
		return listenHere()
	case "child", "orphan":
		// Whoever listens ends with this process, which holds the other end for life.
		life, _, err := os.Pipe()
		if err != nil {
			return err
		}
		if who == "child" {
			return relay("listen member", life, false)
		}
		return relay("listen between", life, false)
	case "between":
		if err := relay("listen member", os.NewFile(3, "life"), true); err != nil {
			return err
		}
		syscall.Exit(0) // and leaves an orphan
	case "member":
		if err := listenHere(); err != nil {
			return err
		}
		_, _ = io.Copy(io.Discard, os.NewFile(3, "life"))
		syscall.Exit(0)
	}
	return fmt.Errorf("no listener %q", who)
}

func listenHere() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr().(*net.TCPAddr).Port)
	return nil
}

// relay starts another program and prints the first line that it prints.
func relay(program string, life *os.File, session bool) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self) //nolint:gosec // the test binary
	cmd.Env = append(os.Environ(), EnvProgram+"="+program)
	cmd.Stderr, cmd.ExtraFiles = os.Stderr, []*os.File{life}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: session}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	fmt.Print(line)
	return err
}

// inodeOf returns the inode of the socket that listens on a port of 127.0.0.1. A program with a kernel of
// its own could not tell it.
func inodeOf(port int) (uint64, error) {
	b, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		// Local address, its port in hexadecimal, state 0A for one that listens; the inode.
		if f := strings.Fields(line); len(f) > 9 && f[3] == "0A" && f[1] == fmt.Sprintf("0100007F:%04X", port) {
			return strconv.ParseUint(f[9], 10, 64)
		}
	}
	return 0, fmt.Errorf("nobody listens on port %d", port)
}

// sockets: a process knows its own and its descendants' sockets, orphans' included, from
// everybody else's.
func (s suite) sockets(t *testing.T) {
	d := s.Open(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // closed below
	stranger, err := inodeOf(l.Addr().(*net.TCPAddr).Port)
	if err != nil {
		t.Fatal(err)
	}
	var former uint64
	for _, who := range []string{"self", "child", "orphan"} {
		p := s.start(t, d, "listen "+who)
		owner, ok := p.Process.(driver.SocketOwner)
		if !ok {
			t.Skip("tells no sockets apart")
		}
		line, err := p.out.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		port, err := strconv.Atoi(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		inode, err := inodeOf(port)
		if err != nil {
			t.Fatal(err)
		}
		s.ready(t, p)
		if owned, holder := owner.OwnsSocket(inode); !owned {
			t.Errorf("the socket of %s is held to be of %d", who, holder)
		}
		if l, ok := p.Process.(driver.Listener); ok && who != "orphan" && !slices.Equal(l.Ports(), []int{port}) {
			t.Errorf("%s listens on %v, want %d", who, l.Ports(), port)
		}
		if owned, holder := owner.OwnsSocket(stranger); owned || holder != os.Getpid() {
			t.Errorf("a stranger's socket: owned %t, by %d; want by %d", owned, holder, os.Getpid())
		}
		if owned, holder := owner.OwnsSocket(former); owned || holder == 0 && former != 0 {
			t.Errorf("another instance's socket: owned %t, by %d", owned, holder)
		}
		recovered := s.recover(t, d, p.Handle())
		if owned, _ := recovered.(driver.SocketOwner).OwnsSocket(inode); !owned {
			t.Errorf("a recovered process does not know the socket of %s", who)
		}
		former = inode
	}
	_ = l.Close()
	p := s.start(t, d, "wait")
	if owned, holder := p.Process.(driver.SocketOwner).OwnsSocket(stranger); owned || holder != 0 {
		t.Errorf("nobody's socket: owned %t, by %d", owned, holder)
	}
}
