package ports

import (
	"errors"
	"net"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func free(int) bool { return true }

func unclaimed(int) (release func(), ok bool) { return func() {}, true }

// TestPortsGoRound: a freed port comes last, and ports of outgoing connections after all
// others.
func TestPortsGoRound(t *testing.T) {
	p := newAllocator(free, unclaimed, 32768, 60999, 5000)
	first, err := p.Take()
	if err != nil {
		t.Fatal(err)
	}
	p.Free(first)
	const preferred = 32768 - minPort
	for i := range preferred - 1 {
		port, err := p.Take()
		if err != nil || port == first || port >= 32768 {
			t.Fatalf("take %d: %d, %v", i, port, err)
		}
	}
	if port, _ := p.Take(); port != first {
		t.Errorf("got %d, want the freed %d last", port, first)
	}
	if port, _ := p.Take(); port < 32768 {
		t.Errorf("got %d twice", port)
	}
}

func TestPortsRunOut(t *testing.T) {
	p := newAllocator(free, unclaimed, 0, -1, 0)
	for range maxPort - minPort + 1 {
		if _, err := p.Take(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.Take(); !errors.Is(err, errNoPort) {
		t.Errorf("error %v", err)
	}
	p.Free(30007)
	if port, err := p.Take(); port != 30007 || err != nil {
		t.Errorf("got %d, %v", port, err)
	}
}

// TestPortsAreUnique whatever is taken, freed and reserved.
func TestPortsAreUnique(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		listening := rapid.MapOf(rapid.IntRange(minPort, maxPort), rapid.Just(true)).Draw(t, "listening")
		low := rapid.IntRange(minPort-10, maxPort+10).Draw(t, "low")
		p := newAllocator(func(port int) bool { return !listening[port] }, unclaimed, low, low+rapid.IntRange(-1, 20000).Draw(t, "width"), rapid.IntRange(0, 1<<20).Draw(t, "begin"))
		mine := make(map[int]bool)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 2).Draw(t, "step") {
			case 0:
				port := rapid.IntRange(minPort, maxPort).Draw(t, "reserved")
				p.Reserve(port)
				mine[port] = true
			case 1:
				for port := range mine {
					p.Free(port)
					delete(mine, port)
					break
				}
			default:
				port, err := p.Take()
				if err != nil || mine[port] || listening[port] || port < minPort || port > maxPort {
					t.Fatalf("took %d: %v", port, err)
				}
				mine[port] = true
			}
			if p.InUse() != len(mine) {
				t.Fatalf("%d in use, want %d", p.InUse(), len(mine))
			}
		}
	})
}

// TestCanListen sees whoever listens, on any address.
func TestCanListen(t *testing.T) {
	ports := New() // the kernel's choice may be in use on another address
	defer ports.Close()
	for _, at := range []struct{ network, host string }{
		{"tcp4", "127.0.0.1"}, {"tcp4", "127.0.0.9"}, {"tcp4", "0.0.0.0"}, {"tcp6", "::"}, {"tcp6", "::1"}, {"tcp", ""},
	} {
		port, err := ports.Take()
		if err != nil {
			t.Fatal(err)
		}
		ln, err := net.Listen(at.network, net.JoinHostPort(at.host, strconv.Itoa(port)))
		if err != nil {
			t.Logf("not tried: %v", err)
			continue
		}
		if canListen(port) {
			t.Errorf("somebody listens at %s and is not seen", ln.Addr())
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
		if !canListen(port) {
			t.Errorf("nobody listens at %s any more", ln.Addr())
		}
	}
}

func TestEphemeralPorts(t *testing.T) {
	if low, high := ephemeralPorts(); low > high && high != -1 || low < 0 {
		t.Errorf("got %d to %d", low, high)
	}
}
