//go:build amd64 || arm64

package group

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// Config is what distinguishes one driver from another.
type Config struct {
	Name api.Isolation
	// Prepare, if set, adds namespaces, steps and an init to what a plain process gets.
	Prepare func(driver.Spec, *launch.Config) error
	// Init says that Prepare sets an init.
	Init bool
	// Target, if set, finds the process that a request to end is for where it is not the
	// whole group, by the pid of the leader; 0 if there is none.
	Target func(leader int) int

	perMember bool // do without the signals to whole groups that Linux has since 6.9
}

// Runner implements the part of driver.Driver that its drivers share.
type Runner struct {
	cfg    Config
	bootID string
}

// NewRunner returns a Runner.
func NewRunner(cfg Config) (*Runner, error) {
	id := proc.BootID()
	if id == "" {
		return nil, errors.New("read boot id: the kernel does not tell")
	}
	return &Runner{cfg: cfg, bootID: id}, nil
}

// Name implements driver.Driver.
func (r *Runner) Name() api.Isolation { return r.cfg.Name }

// Start implements driver.Driver.
func (r *Runner) Start(ctx context.Context, spec driver.Spec) (driver.Process, error) {
	p, err := r.start(ctx, spec)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Ref, err)
	}
	if spec.Attached {
		return tether(p)
	}
	return p, nil
}

func (r *Runner) start(ctx context.Context, spec driver.Spec) (*process, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if !filepath.IsAbs(spec.Path) && spec.Image == nil {
		return nil, fmt.Errorf("execute %q: not an absolute path", spec.Path)
	}
	cfg := launch.Config{
		Path: spec.Path, Args: spec.Args, Dir: spec.Dir,
		Env:    append(slices.Clip(spec.Env), driver.EnvStart+"="+spec.Start),
		Stdout: spec.Stdout, Stderr: spec.Stderr, Cgroup: spec.Cgroup,
		Stdin: spec.Stdin, Attached: spec.Attached, Terminal: spec.Terminal,
	}
	defer func() {
		for _, f := range cfg.Files {
			_ = f.Close() // mounts and namespaces
		}
	}()
	if r.cfg.Prepare != nil {
		if err := r.cfg.Prepare(spec, &cfg); err != nil {
			return nil, err
		}
	}
	if spec.Network == api.NetworkPrivate {
		if spec.Net == nil {
			return nil, fmt.Errorf("join private network: there is none: %w", driver.ErrUnsupported)
		}
		join := launch.Syscall("join private network", unix.SYS_SETNS, spec.Net.Fd(), unix.CLONE_NEWNET).Keep(spec.Net)
		cfg.Setup = append([]launch.Step{join}, cfg.Setup...)
	}
	child, err := launch.Start(cfg)
	if err != nil {
		return nil, err
	}
	// Nobody but this function reaps the child, so its pid is its own, even if it has ended.
	s, err := readStat(child.PID)
	if err != nil {
		abandon(child)
		return nil, err
	}
	return watched(&process{
		handle: driver.Handle{
			Driver: r.cfg.Name, PID: child.PID, StartTime: s.Start, BootID: r.bootID, Start: spec.Start,
		},
		child: true, cfg: &r.cfg,
	}, child.PIDFD)
}

// abandon ends a child that can't be looked after.
func abandon(c launch.Child) {
	_ = unix.Kill(-c.PID, unix.SIGKILL)
	_, _ = syscall.Wait4(c.PID, nil, 0, nil)
	_ = unix.Close(c.PIDFD)
}

// Recover implements driver.Driver.
func (r *Runner) Recover(ctx context.Context, h driver.Handle) (driver.Process, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("recover process %d: %w", h.PID, err)
	}
	if h.Driver != r.cfg.Name {
		return nil, fmt.Errorf("recover process %d: it runs under %q, not %q", h.PID, h.Driver, r.cfg.Name)
	}
	if h.BootID != r.bootID || h.PID <= 0 {
		return nil, driver.ErrGone
	}
	// First the pidfd, then the look at what it names: from then on nothing can be reused.
	pidfd, err := proc.Open(h.PID)
	if errors.Is(err, os.ErrProcessDone) {
		sweep(h)
		return nil, driver.ErrGone
	}
	if err != nil {
		return nil, fmt.Errorf("recover process %d: %w", h.PID, err)
	}
	p := &process{handle: h, child: isChild(pidfd), cfg: &r.cfg}
	switch s, err := readStat(h.PID); {
	// The first thread may have ended before the others: the pidfd knows.
	case err != nil || s.Ended() && ended(pidfd):
		if err == nil && s.Start == h.StartTime && p.child {
			_, _ = syscall.Wait4(h.PID, nil, syscall.WNOHANG, nil) // ended after a Release
		}
		_ = unix.Close(pidfd)
		sweep(h)
		return nil, driver.ErrGone
	case s.Start != h.StartTime:
		// Another process has that pid now, so nobody was left in the group of that name.
		_ = unix.Close(pidfd)
		return nil, driver.ErrGone
	}
	w, err := watched(p, pidfd)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// isChild reports whether a process is one of ours to reap.
func isChild(pidfd int) bool {
	return unix.Waitid(unix.P_PIDFD, pidfd, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil
}

// sweep kills what is left of the group of a leader that ended while no ten watched it:
// the processes of that group that carry its start in their environment, and no others.
func sweep(h driver.Handle) {
	if h.Start != "" {
		h.StartTime = 0 // no leader vouches for anybody
		_ = signalMembers(h, unix.SIGKILL)
	}
}

// FindStart implements driver.Driver.
func (r *Runner) FindStart(ctx context.Context, start string) (driver.Handle, error) {
	found := driver.Handle{Driver: r.cfg.Name, BootID: r.bootID, Start: start}
	orphan := 0
	for pid := range processes() {
		if err := ctx.Err(); err != nil {
			return driver.Handle{}, fmt.Errorf("find start %s: %w", start, err)
		}
		if !hasStart(pid, start) {
			continue
		}
		s, err := readStat(pid)
		switch {
		case err != nil:
		case s.Group != pid:
			orphan = s.Group
		case s.Session != pid && (found.PID == 0 || s.Start < found.StartTime):
			// The leader of a group can't have made itself a session, as a daemon that it
			// left behind has; and it is older than any group made by its own children.
			found.PID, found.StartTime = pid, s.Start
		}
	}
	if found.PID == 0 {
		found.PID = orphan
	}
	if found.PID == 0 {
		return driver.Handle{}, driver.ErrGone
	}
	return found, nil
}
