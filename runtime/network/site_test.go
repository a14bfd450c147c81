package network

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

const patience = 30 * time.Second

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// isolated makes the test's own network namespace a node that does not forward.
func isolated(t *testing.T) bool {
	t.Parallel()
	if !nettest.Isolated(t) {
		return false
	}
	must(t, errors.Join(sysctl("ipv4/ip_forward", "0"), sysctl("ipv4/conf/all/send_redirects", "0"), sysctl("ipv4/conf/default/send_redirects", "0")))
	return true
}

func newManager(t *testing.T, cfg Config) *Manager {
	if cfg.File == "" {
		cfg.File = filepath.Join(t.TempDir(), "network")
	}
	m := New(cfg)
	t.Cleanup(m.Close)
	return m
}

func open(t *testing.T, m *Manager, id string) *Network {
	t.Helper()
	n, err := m.Open(api.Ref{Service: "web", ID: id})
	must(t, err)
	return n
}

// place is a network or a machine. A nil *nettest.Machine is the node.
type place interface{ Do(func() error) error }

var node *nettest.Machine

// outside returns a machine that has these addresses, and to which the node's default route leads.
func outside(t *testing.T, addresses ...string) *nettest.Machine {
	m := nettest.NewMachine(t, 2)
	for _, a := range addresses {
		must(t, m.Do(func() error {
			return netlink.AddrAdd(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback, Name: "lo"}}, &netlink.Addr{IPNet: ipNet(single(netip.MustParseAddr(a)))})
		}))
	}
	must(t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(m.Address)}))
	return m
}

// serve listens, and tells each client its host.
func serve(t *testing.T, in place, network, address string) {
	t.Helper()
	var ln net.Listener
	must(t, in.Do(func() (err error) { ln, err = net.Listen(network, address); return err }))
	t.Cleanup(func() { ln.Close() })
	go answer(ln, func(c net.Conn) string { return c.RemoteAddr().(*net.TCPAddr).IP.String() })
}

func answer(ln net.Listener, with func(net.Conn) string) {
	for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
		_, _ = io.WriteString(c, with(c))
		c.Close()
	}
}

func read(c net.Conn, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer c.Close()
	b, err := io.ReadAll(c)
	return string(b), err
}

func call(from place, address string, wait time.Duration) (string, error) {
	var c net.Conn
	err := from.Do(func() (err error) { c, err = net.DialTimeout("tcp", address, wait); return err })
	return read(c, err)
}

func reaches(t *testing.T, from place, address, want string) {
	t.Helper()
	if got, err := call(from, address, patience); err != nil || got != want {
		t.Errorf("%s answers %q, %v; want %q", address, got, err, want)
	}
}

// closed needs no long wait: the kernel delivers a packet between namespaces within the call that sends it.
func closed(t *testing.T, from place, address string) {
	t.Helper()
	if got, err := call(from, address, 100*time.Millisecond); err == nil {
		t.Errorf("%s is open, and answers %q", address, got)
	}
}

func dial(ep api.Endpoint) (string, error) {
	return read(ep.Dial(context.Background(), new(net.Dialer)))
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !holds(); <-time.After(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("not so: " + what)
		}
	}
}

func veths() (n int) {
	links, _ := net.Interfaces()
	for _, l := range links {
		if strings.HasPrefix(l.Name, linkPrefix) {
			n++
		}
	}
	return n
}
