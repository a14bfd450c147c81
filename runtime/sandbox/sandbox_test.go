//go:build linux

package sandbox_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/drivertest"
	"github.com/tenement-fleet/tenement/runtime/sandbox"
)

// serveSocket makes the test binary, as a program, answer on the unix socket that it names.
const serveSocket = "SANDBOX_TEST_SOCKET"

func TestMain(m *testing.M) {
	if path := os.Getenv(serveSocket); path != "" {
		if err := answerOn(path); err != nil {
			fmt.Println(err)
		}
		return
	}
	drivertest.Main(m, func() (driver.Driver, error) { return sandbox.New() })
}

func answerOn(path string) error {
	l, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	fmt.Println("ready")
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		_, outside := net.Dial("tcp", os.Getenv("OUTSIDE"))
		fmt.Fprint(c, "reaches the node: ", outside == nil)
		c.Close()
	}
}

func open(t testing.TB) driver.Driver { return drivertest.Open(t, sandbox.New) }

func TestConformance(t *testing.T) { drivertest.Run(t, drivertest.Config{Open: open}) }

// run returns all that a program prints, and waits until it has ended.
func run(t *testing.T, d driver.Driver, spec driver.Spec) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	spec.Ref, spec.Stdout, spec.Stderr = api.Ref{Service: "test", ID: "a"}, w, w
	p, err := d.Start(t.Context(), spec)
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release()
	out, err := io.ReadAll(r)
	if err != nil {
		t.Error(err)
	}
	<-p.Done()
	return strings.TrimSpace(string(out))
}

// node is the directory of a ten with two instances, and the spec of one of them.
func node(t *testing.T) (dir string, spec driver.Spec) {
	t.Helper()
	dir = t.TempDir()
	for path, text := range map[string]string{
		"data/.ten/secret": "s", "data/app/a/own": "own", "data/app/b/other": "s", "data/api_token": "s",
		"code/app.sh": "#!/bin/sh\neval \"$1\"\n", "code/asset": "asset", "share/file": "shared",
	} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	data := filepath.Join(dir, "data/app/a")
	return dir, driver.Spec{
		Path: filepath.Join(dir, "code/app.sh"), Dir: data, Data: data, Hidden: []string{filepath.Join(dir, "data")},
		Env: []string{"PATH=/usr/bin:/bin", "HOME=" + data, "D=" + dir},
	}
}

// TestRemember: a runsc that was tried in this boot is not tried again.
func TestRemember(t *testing.T) {
	open(t) // skips
	note := filepath.Join(t.TempDir(), "note")
	for _, change := range []func() error{
		func() error { return nil },
		func() error { return os.WriteFile(note, []byte("another"), 0o600) },
	} {
		if err := change(); err != nil {
			t.Fatal(err)
		}
		d, err := sandbox.New()
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		d.Remember(note)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := d.Probe(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("without a note of this runsc: %v, want a try", err)
		}
		if err := d.Probe(t.Context()); err != nil {
			t.Fatal(err)
		}
		next, err := sandbox.New()
		if err != nil {
			t.Fatal(err)
		}
		defer next.Close()
		next.Remember(note)
		if err := next.Probe(ctx); err != nil {
			t.Errorf("it is tried again: %v", err)
		}
	}
}

// TestWhatIsSeen: a program sees the system, its own files and what it was given, and writes
// where it may.
func TestWhatIsSeen(t *testing.T) {
	d := open(t)
	dir, spec := node(t)
	const uid = 54321
	if os.Geteuid() == 0 {
		spec.UID, spec.GID = uid, uid
		if err := os.Chown(spec.Data, uid, uid); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	spec.Mounts = []driver.Mount{{Source: filepath.Join(dir, "share"), Target: "/srv/share"}}
	for _, c := range []struct{ name, script, want string }{
		{"own data", "cat own; echo more >new && cat new", "ownmore"},
		{"own code", "cat $D/code/asset", "asset"},
		{"a mount", "cat /srv/share/file", "shared"},
		{"hidden", "ls -A $D/data $D/data/app", fmt.Sprintf("%s/data:\napp\n\n%[1]s/data/app:\na", dir)},
		{"secrets", "ls -A /root /home /etc/shadow /etc/ssh 2>/dev/null; ls /var 2>/dev/null | grep -vx lib; ls /var/lib 2>/dev/null | grep -vx -e gems -e php; true", "tmp"},
		{"code is read-only", "(echo x >$D/code/asset) 2>/dev/null || echo no", "no"},
		{"mount is read-only", "(echo x >/srv/share/file) 2>/dev/null || echo no", "no"},
		{"system is read-only", "(echo x >/usr/x; echo x >/x; echo x >/etc/x) 2>/dev/null; ls -d /x /usr/x /etc/x 2>/dev/null", ""},
		{"own tmp", "ls -A /tmp | grep -v ^Test; echo x >/tmp/x && cat /tmp/x", "x"},
		{"user", "echo $(id -u) $(id -g)", fmt.Sprint(uid, " ", uid)},
		{"capabilities", "grep -c 'Cap...:.0000000000000000' /proc/self/status", "5"},
		{"a kernel of its own", "dmesg | grep -c gVisor", "1"},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "-"), func(t *testing.T) {
			spec.Args = []string{c.script}
			if got := run(t, d, spec); got != c.want {
				t.Errorf("%s prints %q, want %q", c.script, got, c.want)
			}
		})
	}
	if b, err := os.ReadFile(filepath.Join(spec.Data, "new")); err != nil || string(b) != "more\n" {
		t.Errorf("written to the data directory: %q, %v", b, err)
	}
}

// TestRootFS: a directory is seen as /, with the program's own paths in it, and nothing is
// written to it.
func TestRootFS(t *testing.T) {
	d := open(t)
	busybox, err := exec.LookPath("busybox")
	if err != nil {
		t.Skipf("needs a static busybox: %v", err)
	}
	_, spec := node(t)
	spec.Root, spec.Path = t.TempDir(), "/bin/sh"
	if err := os.Mkdir(filepath.Join(spec.Root, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(busybox)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(spec.Root, "bin/sh"), b, 0o755); err != nil {
		t.Fatal(err)
	}
	spec.Args = []string{"-c", "cat own; echo /*"}
	if got, want := run(t, d, spec), "own/bin /dev /proc /run /sys /tmp /var"; got != want {
		t.Errorf("prints %q, want %q", got, want)
	}
	if left, _ := os.ReadDir(spec.Root); len(left) != 1 {
		t.Errorf("the root directory has %v now", left)
	}
}

// TestNoNetwork: a program without a network is reached through its socket, and reaches nobody.
func TestNoNetwork(t *testing.T) {
	d := open(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for network, want := range map[api.Network]string{api.NetworkNone: "reaches the node: false", api.NetworkHost: "reaches the node: true"} {
		spec, err := drivertest.Spec("")
		if err != nil {
			t.Fatal(err)
		}
		spec.Socket, spec.Network = t.TempDir(), network
		socket := filepath.Join(spec.Socket, "s")
		spec.Env = []string{serveSocket + "=" + socket, "OUTSIDE=" + l.Addr().String()}
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		spec.Stdout, spec.Stderr = w, w
		p, err := d.Start(t.Context(), spec)
		w.Close()
		if err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(r).ReadString('\n'); line != "ready\n" {
			t.Errorf("network %s: printed %q, %v", network, line, err)
		}
		c, err := net.Dial("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(c); string(b) != want {
			t.Errorf("network %s: %q, %v, want %q", network, b, err, want)
		}
		c.Close()
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
		<-p.Done()
	}
}

// TestNothingRemains: no process, mount or file is left of programs that ended in every way.
func TestNothingRemains(t *testing.T) {
	d := open(t)
	before := traces(t)
	var own []string // pid namespaces
	for i := range 50 {
		spec, err := drivertest.Spec([]string{"exit 0", "wait"}[i%2])
		if err != nil {
			t.Fatal(err)
		}
		p, err := d.Start(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		if ns, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", p.Handle().PID)); err == nil { // else it has ended
			own = append(own, ns)
		}
		switch i % 4 {
		case 1:
			err = p.Kill()
		case 3:
			err = syscall.Kill(p.Handle().PID, syscall.SIGKILL)
		}
		if err != nil {
			t.Error(err)
		}
		<-p.Done()
	}
	if after := traces(t); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	processes, err := filepath.Glob("/proc/[0-9]*/ns/pid")
	if err != nil || len(own) < 25 {
		t.Fatalf("%v; saw %d pid namespaces", err, len(own))
	}
	for _, path := range processes {
		if ns, err := os.Readlink(path); err == nil && slices.Contains(own, ns) {
			t.Errorf("%s is left in %s", path, ns)
		}
	}
}

// traces lists what sandboxes could leave on the node.
func traces(t *testing.T) string {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	list := []string{string(mounts)}
	for _, pattern := range []string{"/run/runsc*", "/var/run/runsc*", "/tmp/runsc*", "/sys/fs/cgroup/*/ten", "/sys/fs/cgroup/ten"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, files...)
	}
	return strings.Join(list, "\n")
}

func TestConformanceAsOrdinaryUser(t *testing.T) { drivertest.AsOrdinaryUser(t, "TestConformance") }
