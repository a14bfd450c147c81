package metadata

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// users of the tests are not those of instances.
var users = Users{First: 1_800_000_000, Last: 1_800_000_009}

// TestRules: web requests to the cloud's own addresses are refused, and nothing else.
func TestRules(t *testing.T) {
	var got []string
	for _, r := range rules(users, Addresses()) {
		got = append(got, fmt.Sprintf("%s tcp %d users %d-%d", r.Dst, r.Dport.Start, r.UIDRange.Start, r.UIDRange.End))
		if r.Type != unix.RTN_PROHIBIT || r.IPProto != unix.IPPROTO_TCP || r.Dport.Start != r.Dport.End {
			t.Errorf("got %+v", r)
		}
	}
	const each = " tcp 80 users 1800000000-1800000009\n"
	want := "169.254.169.254/32" + each + "169.254.170.2/32" + each + "168.63.129.16/32" + each + "100.100.100.200/32" + each + "fd00:ec2::254/128" + each
	if text := strings.Join(got, "\n") + "\n"; text != want {
		t.Errorf("got\n%swant\n%s", text, want)
	}
}

// envDial has the test binary connect to an address and say what comes of it.
const envDial = "TEN_METADATA_DIAL"

func TestMain(m *testing.M) {
	if to := os.Getenv(envDial); to != "" {
		// A rule refuses within the call, so there is no answer to wait for.
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
		if at := netip.MustParseAddrPort(to); err == nil {
			err = unix.Connect(fd, &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())})
		}
		fmt.Print(errors.Is(err, unix.EACCES))
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// envAlone marks the process that has a network of its own.
const envAlone = "TEN_METADATA_ALONE"

// TestClose: in a network of its own, an address of the documentation's is refused to the
// users, at its port for HTTP, and to nobody else; and no more once it is open again.
func TestClose(t *testing.T) {
	if os.Getenv(envAlone) == "" {
		cmd := exec.Command("/proc/self/exe", "-test.run=^TestClose$", "-test.v")
		cmd.Env = append(os.Environ(), envAlone+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		out, err := cmd.CombinedOutput()
		if errors.Is(err, syscall.EPERM) {
			t.Skip("skipped: only root can make a network")
		}
		if err != nil || strings.Contains(string(out), "--- SKIP") {
			t.Logf("%s", out)
		}
		if err != nil {
			t.Error(err)
		}
		return
	}
	if out, err := exec.Command("sh", "-c", "ip link set lo up && ip route add 192.0.2.0/24 dev lo").CombinedOutput(); err != nil {
		t.Skipf("skipped: it takes iproute2: %v\n%s", err, out)
	}
	somewhere := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	refused := func(uid uint32, to string, port int) bool {
		t.Helper()
		cmd := exec.Command("/proc/self/exe")
		cmd.Env = append(os.Environ(), envDial+"="+net.JoinHostPort(to, strconv.Itoa(port)))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(out) == "true"
	}
	for range 2 { // again is no error
		if err := Close(users, somewhere); err != nil {
			t.Fatal(err)
		}
	}
	if closed, err := Closed(users, somewhere); !closed || err != nil {
		t.Errorf("closed: %t, %v", closed, err)
	}
	for _, c := range []struct {
		uid  uint32
		to   string
		port int
		want bool
	}{
		{users.First, "192.0.2.1", httpPort, true},
		{users.Last, "192.0.2.1", httpPort, true},
		{users.Last + 1, "192.0.2.1", httpPort, false},
		{0, "192.0.2.1", httpPort, false},
		{users.First, "192.0.2.1", 53, false},
		{users.First, "192.0.2.2", httpPort, false},
	} {
		if got := refused(c.uid, c.to, c.port); got != c.want {
			t.Errorf("%+v: refused: %t", c, got)
		}
	}
	for range 2 {
		if err := Open(users, somewhere); err != nil {
			t.Fatal(err)
		}
	}
	if closed, err := Closed(users, somewhere); closed || err != nil || refused(users.First, "192.0.2.1", httpPort) {
		t.Errorf("still closed: %t, %v", closed, err)
	}
}

func TestTry(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("skipped: only root can")
	}
	if err := Try(users, Addresses()); err != nil {
		t.Skipf("skipped: this machine can't: %v", err)
	}
	if closed, err := Closed(users, Addresses()); closed || err != nil {
		t.Errorf("trying it has closed them here: %t, %v", closed, err)
	}
}
