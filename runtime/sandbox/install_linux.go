package sandbox

import (
	"bufio"
	"bytes"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Installed is where Install puts runsc. It belongs to the machine, not to one data directory.
const Installed = "/usr/local/lib/tenement/runsc"

// What Install builds: the last version that the driver's tests have passed with.
const (
	program = "gvisor.dev/gvisor/runsc"
	version = "v0.0.0-20260905035102-160fafc42237"
)

// ErrMissing says that this machine has no runsc. It is an ErrUnsupported.
var ErrMissing = fmt.Errorf("find runsc, gVisor's runtime: neither %s nor in PATH ('ten sandbox install' gets it): %w", Installed, driver.ErrUnsupported)

// Find returns the path of runsc: of the one that ten installed, else of the one in PATH.
func Find() (string, error) {
	if _, err := os.Stat(Installed); err == nil {
		return Installed, nil
	}
	path, err := exec.LookPath("runsc")
	if err != nil {
		return "", ErrMissing
	}
	return path, nil
}

// Install builds runsc with the machine's Go and puts it in its place, all of it or nothing.
// It calls say with each package that it builds. It does nothing where the same version is there.
func Install(ctx context.Context, say func(string)) error {
	if info, err := buildinfo.ReadFile(Installed); err == nil && info.Path == program && info.Main.Version == version {
		return nil
	}
	compiler, err := exec.LookPath("go")
	if err != nil {
		return fmt.Errorf("build runsc: %w: install Go (https://go.dev/dl), or put a runsc into PATH (https://gvisor.dev/docs/user_guide/install)", err)
	}
	if err := os.MkdirAll(filepath.Dir(Installed), 0o755); err != nil { //nolint:gosec // a program for everybody
		return fmt.Errorf("install runsc: %w", err)
	}
	dir, err := os.MkdirTemp(filepath.Dir(Installed), "build-*")
	if err != nil {
		return fmt.Errorf("install runsc: %w", err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it costs disk space only
	if err := build(ctx, compiler, dir, say); err != nil {
		return fmt.Errorf("build runsc: %w", err)
	}
	if err := os.Rename(filepath.Join(dir, filepath.Base(program)), Installed); err != nil {
		return fmt.Errorf("install runsc: %w", err)
	}
	return nil
}

func build(ctx context.Context, compiler, dir string, say func(string)) error {
	cmd := exec.CommandContext(ctx, compiler, "install", "-v", "-ldflags=-s -w", program+"@"+version)
	cmd.Dir = dir // no module's
	cmd.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0", "GOFLAGS=", "GOOS=", "GOARCH=")
	// The compilers are in its group. They end with it, and not by the terminal's Ctrl-C.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	out, w := io.Pipe()
	cmd.Stdout, cmd.Stderr = w, w
	last := make(chan []byte, 1)
	go func() {
		var tail []byte // what went wrong comes last
		for lines := bufio.NewScanner(out); lines.Scan(); {
			say(lines.Text())
			tail = append(tail, append(lines.Bytes(), '\n')...)
			tail = tail[max(0, len(tail)-1000):]
		}
		last <- tail
	}()
	err := cmd.Run()
	_ = w.Close()
	tail := <-last
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return errors.Join(err, errors.New(string(bytes.TrimSpace(tail))))
	}
	return nil
}
