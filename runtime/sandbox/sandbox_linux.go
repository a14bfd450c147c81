//go:build amd64 || arm64

package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/group"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
	"github.com/tenement-fleet/tenement/runtime/driver/rootfs"
)

// Driver implements driver.Driver; Close frees the little that it holds.
type Driver struct {
	*group.Runner
	init *launch.Init
	host string

	mu      sync.Mutex
	tried   string // the runsc that Probe tried last
	outcome error
	note    string // see Remember
}

var (
	_ driver.Driver = (*Driver)(nil)
	_ io.Closer     = (*Driver)(nil)
)

// New returns the driver. Whether it works on this machine is for Probe to say.
func New() (*Driver, error) {
	d := &Driver{}
	var err error
	if d.init, err = launch.NewInit(); err != nil {
		return nil, fmt.Errorf("open sandbox driver: %w", err)
	}
	if d.host, err = os.Hostname(); err == nil {
		d.Runner, err = group.NewRunner(group.Config{Name: api.IsolationSandbox, Prepare: d.prepare, Init: true, Target: sentry})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open sandbox driver: %w", err), d.Close())
	}
	return d, nil
}

// Close frees what the driver holds; programs keep running.
func (d *Driver) Close() error { return d.init.Close() }

// OwnUsers reports whether programs can be given users of their own: only root can.
func (*Driver) OwnUsers() bool { return os.Geteuid() == 0 }

// Remember has Probe note in a file which runsc works, so that the next ten of this boot need
// not try it: on a busy machine that takes seconds.
func (d *Driver) Remember(file string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.note = file
	d.remember()
}

func (d *Driver) remember() {
	if d.note != "" && d.tried != "" && d.outcome == nil {
		_ = os.WriteFile(d.note, []byte(d.tried), 0o600) // else the next one tries it, too
	}
}

// Probe implements driver.Driver: it runs a shell that does nothing, once for every runsc
// that it finds.
func (d *Driver) Probe(ctx context.Context) error {
	path, err := Find()
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("find runsc: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	found := fmt.Sprintf("%s %d %s %s\n", path, info.Size(), info.ModTime().UTC(), proc.BootID())
	if d.tried == found {
		return d.outcome
	}
	if known, err := os.ReadFile(d.note); err == nil && string(known) == found {
		d.tried, d.outcome = found, nil
		return nil
	}
	err = d.try(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		err = fmt.Errorf("%w (%w with %s)", err, driver.ErrUnsupported, path)
	}
	d.tried, d.outcome = found, err
	d.remember()
	return err
}

func (d *Driver) try(ctx context.Context) error {
	p, err := d.Start(ctx, driver.Spec{
		Ref: api.Ref{Service: "ten", ID: "probe"}, Start: "probe", Path: shell, Args: []string{"-c", ":"}, Dir: "/",
	})
	if err != nil {
		return err
	}
	defer p.Release()
	select {
	case <-p.Done():
	case <-ctx.Done():
		_ = p.Kill()
		<-p.Done()
	}
	if exit := p.Exit(); !exit.Success() {
		return fmt.Errorf("run %s in a sandbox: it ended with code %d", shell, exit.Code)
	}
	return nil
}

// Unseen implements driver.Confiner.
func (*Driver) Unseen(spec driver.Spec, path string) string { return rootfs.Unseen(spec, path) }

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, spec driver.Spec) (driver.Process, error) {
	p, err := d.Runner.Start(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := awaitProgram(ctx, p); err != nil {
		_ = p.Kill() // what can't be killed is waited for
		<-p.Done()
		p.Release()
		return nil, fmt.Errorf("start %s: %w", spec.Ref, err)
	}
	return p, nil
}

// awaitProgram returns once runsc has told that it executed the program, or why it did not.
func awaitProgram(ctx context.Context, p driver.Process) error {
	const pause = 2 * time.Millisecond // a start takes some 150
	var told []byte
	path := fmt.Sprintf("/proc/%d/root%s", p.Handle().PID, newsFile)
	// What the file holds can be read even when the process, and the file's last name with
	// it, is gone.
	f, err := os.Open(path)
	if err == nil {
		defer f.Close() //nolint:errcheck // only read from
	}
	for ended := false; ; {
		if f != nil {
			more, err := io.ReadAll(f)
			if told = append(told, more...); err != nil {
				return fmt.Errorf("read what runsc tells: %w", err)
			}
		}
		switch {
		case strings.HasSuffix(string(told), executed+"\n"):
			return nil
		case ended:
			return failure(told, p.Exit())
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the program: %w", context.Cause(ctx))
		case <-p.Done():
			ended = true // and look once more
		case <-time.After(pause):
		}
	}
}

// failure is the first thing that runsc complained of before it ended.
func failure(told []byte, exit driver.Exit) error {
	var complaint struct {
		Msg string `json:"msg"`
	}
	if err := json.NewDecoder(strings.NewReader(string(told))).Decode(&complaint); err != nil || complaint.Msg == "" {
		return fmt.Errorf("run sandbox: runsc ended with code %d", exit.Code)
	}
	return fmt.Errorf("run sandbox: %s", complaint.Msg)
}

// sentry finds gVisor's kernel, which passes the signals that it gets on to the program, below
// the init and runsc.
func sentry(init int) int {
	for _, runsc := range group.Children(init) {
		for _, pid := range group.Children(runsc) {
			if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil && strings.HasPrefix(string(line), "runsc-sandbox\x00") {
				return pid
			}
		}
	}
	return 0
}

// Freeze implements driver.Freezer, and refuses. gVisor steers its processes by signals and ptrace, which
// SIGSTOP and SIGCONT may disturb.
func (d *Driver) Freeze(context.Context, driver.Handle) (func() error, error) {
	return nil, fmt.Errorf("freeze a sandbox without a cgroup: %w; 'ten doctor' says how to get cgroups", errors.ErrUnsupported)
}
