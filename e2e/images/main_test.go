//go:build linux

package images

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const (
	registryAddr = "127.0.0.1:5000"
	// tenVariable names the binary. It is set only inside the namespaces.
	tenVariable = "TEN_IMAGES_BINARY"
)

var (
	all     = os.Getenv("TEN_IMAGES") == "all"
	quick   = []string{"nginx", "postgres", "node"}
	built   = map[string]*Image{}
	missing string // why nothing can be tested here
)

// TestMain builds ten and the images, which needs the machine's network. The tests then run in
// namespaces of their own, where they reach nothing else and leave nothing behind.
func TestMain(m *testing.M) {
	flag.Parse()
	missing = Missing()
	for _, program := range []string{"ip", "nft", "npm", "unshare"} {
		if _, err := exec.LookPath(program); err != nil && missing == "" {
			missing = program + " is not installed: e2e/apps/install.sh installs it"
		}
	}
	if missing != "" || flag.Lookup("test.list").Value.String() != "" {
		os.Exit(m.Run())
	}
	names := quick
	if all {
		names = append(Names(), siteImage)
	}
	images, err := Build(context.Background(), names...)
	switch {
	case err != nil:
	case os.Getenv(tenVariable) == "":
		err = runInNamespaces()
	default:
		if err = serveRegistry(images); err == nil {
			os.Exit(m.Run())
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "images:", err)
		os.Exit(1)
	}
}

func runInNamespaces() error {
	dir, err := os.MkdirTemp("", "images-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ten := filepath.Join(dir, "ten")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", ten, "../../cmd/ten").CombinedOutput(); err != nil {
		return fmt.Errorf("build ten: %w\n%s", err, out)
	}
	// The shell stays as process 1, and reaps the orphans.
	cmd := exec.Command("unshare", slices.Concat(
		strings.Fields("--net --pid --mount-proc --kill-child sh -ec"), []string{`ip link set lo up; "$@"; exit`, "sh"}, os.Args)...)
	cmd.Env = append(os.Environ(), tenVariable+"="+ten, "TMPDIR="+dir)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return errors.Join(os.Chmod(dir, 0o755), cmd.Run())
}

// serveRegistry serves until the process ends.
func serveRegistry(images []*Image) error {
	for _, m := range images {
		built[m.Name] = m
	}
	registry, err := Registry(images)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", registryAddr)
	if err == nil {
		go http.Serve(l, registry) //nolint:errcheck // a pull would fail
	}
	return err
}

// need skips a test whose images are not built.
func need(t *testing.T, names ...string) {
	t.Helper()
	if missing != "" {
		t.Skip(missing)
	}
	if slices.ContainsFunc(names, func(name string) bool { return built[name] == nil }) {
		t.Skip("make test-images runs it")
	}
}
