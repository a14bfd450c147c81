package nettest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// envIsolated holds the name of the test for which a process was started in a network of its own.
const envIsolated = "TEN_TEST_ISOLATED"

// Router is the address of an isolated test in the network of its machines.
const Router = "10.77.0.1"

const lan = "lan" // the bridge of the machines

// Isolated runs a top-level test again in a process with a network namespace of its own, and returns
// false after that. In that process it returns true. The namespace has only a loopback. Without root
// the test is skipped.
//
//	if !nettest.Isolated(t) {
//		return
//	}
func Isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(envIsolated) == t.Name() {
		must(t, up("lo"))
		return true
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.timeout=10m", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	cmd.Env = append(os.Environ(), envIsolated+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	out, err := cmd.CombinedOutput()
	switch text := strings.ReplaceAll(string(out), "\n", "\n| "); {
	case errors.Is(err, unix.EPERM):
		t.Skip("skipped: a network namespace needs root")
	case err != nil:
		t.Fatalf("in a network of its own: %v\n| %s", err, text)
	case strings.Contains(text, "--- SKIP: "+t.Name()+" "):
		t.Skip(text)
	default:
		t.Log(text)
	}
	return false
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// up turns an interface on, and gives it addresses such as "10.0.0.1/24".
func up(name string, addresses ...string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find %s: %w", name, err)
	}
	for _, text := range addresses {
		address, err := netlink.ParseAddr(text)
		if err == nil {
			err = netlink.AddrAdd(link, address)
		}
		if err != nil {
			return fmt.Errorf("give %s to %s: %w", text, name, err)
		}
	}
	return netlink.LinkSetUp(link)
}

// AddAddress gives an isolated test a further IPv4 address. Its machines reach that as they would the internet.
func AddAddress(t *testing.T, address string) {
	t.Helper()
	needIsolation(t)
	must(t, up("lo", address+"/32"))
}

func needIsolation(t *testing.T) {
	t.Helper()
	if os.Getenv(envIsolated) == "" {
		t.Fatal("this would change the machine's own network: call nettest.Isolated first")
	}
}

// Machine is a network namespace that stands for a server. Its default route leads to the test.
type Machine struct {
	Address   string
	namespace *os.File
}

// NewMachine returns the machine with the address 10.77.0.n, n from 2 to 254. The test must be [Isolated].
func NewMachine(t *testing.T, n int) *Machine {
	t.Helper()
	needIsolation(t)
	bridge, err := netlink.LinkByName(lan)
	if err != nil {
		bridge = &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: lan, HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}}}
		must(t, errors.Join(netlink.LinkAdd(bridge), up(lan, Router+"/24")))
	}
	m := &Machine{Address: fmt.Sprintf("10.77.0.%d", n)}
	must(t, elsewhere(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		m.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	}))
	t.Cleanup(func() { _ = m.namespace.Close() })
	cable := netlink.NewVeth(netlink.NewLinkAttrs())
	cable.Name, cable.MasterIndex, cable.PeerName, cable.PeerNamespace = fmt.Sprint("machine", n), bridge.Attrs().Index, "eth0", netlink.NsFd(m.namespace.Fd())
	must(t, errors.Join(netlink.LinkAdd(cable), up(cable.Name)))
	must(t, m.Do(func() error {
		return errors.Join(
			os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("0"), 0o600), // a namespace inherits the machine's setting
			up("lo"), up("eth0", m.Address+"/24"), netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(Router)}))
	}))
	return m
}

// Do calls f on a thread in the machine. Sockets that f opens and processes that it starts stay there.
// A nil Machine is the test's own network.
func (m *Machine) Do(f func() error) error {
	if m == nil {
		return f()
	}
	return elsewhere(func() error { return unix.Setns(int(m.namespace.Fd()), unix.CLONE_NEWNET) }, f)
}

// elsewhere calls enter and f on a thread that ends afterwards.
func elsewhere(enter, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread never ends, and /proc/net shows its network
			defer runtime.UnlockOSThread()
			done <- elsewhere(enter, f)
		} else if err := enter(); err != nil {
			done <- err
		} else {
			done <- f()
		}
	}()
	return <-done
}

// AddAddress gives the machine a further IPv4 address, and the test a route to it.
func (m *Machine) AddAddress(t *testing.T, address string) {
	t.Helper()
	must(t, m.Do(func() error { return up("lo", address+"/32") }))
	must(t, netlink.RouteAdd(&netlink.Route{Dst: netlink.NewIPNet(net.ParseIP(address).To4()), Gw: net.ParseIP(m.Address)}))
}
