//go:build amd64 || arm64

package namespace

import (
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/group"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
	"github.com/tenement-fleet/tenement/runtime/driver/rootfs"
)

// Driver implements driver.Driver; Close frees the little that it holds.
type Driver struct {
	*group.Runner
	init  *launch.Init
	views rootfs.Refresher
	// err is why nothing can be started; Probe and Start report it.
	err  error
	user bool // whether a user namespace is needed

	filter          []bpf.RawInstruction
	lastCapability  uintptr
	landlockVersion int
}

var (
	_ driver.Driver = (*Driver)(nil)
	_ io.Closer     = (*Driver)(nil)
)

// New returns the driver. Whether it works on this machine is for Probe to say.
func New() (*Driver, error) {
	d := &Driver{user: !hasCapability(unix.CAP_SYS_ADMIN), lastCapability: lastCapability(), landlockVersion: landlockVersion()}
	d.init, d.err = launch.NewInit()
	if d.err == nil {
		d.filter, d.err = filter()
	}
	r, err := group.NewRunner(group.Config{Name: api.IsolationNamespace, Prepare: d.prepare, Init: true})
	if err != nil {
		return nil, fmt.Errorf("open namespace driver: %w", err)
	}
	d.Runner = r
	return d, nil
}

// Close frees what the driver holds; programs keep running.
func (d *Driver) Close() error {
	d.views.Close()
	if d.init == nil {
		return nil
	}
	return d.init.Close()
}

// OwnUsers reports whether programs can be given users of their own: only root can.
func (d *Driver) OwnUsers() bool { return !d.user }

// Unseen implements driver.Confiner.
func (*Driver) Unseen(spec driver.Spec, path string) string { return rootfs.Unseen(spec, path) }

// Refresh implements driver.Refresher.
func (d *Driver) Refresh(ctx context.Context, h driver.Handle, report func(error)) {
	d.views.Refresh(ctx, h, report)
}

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, spec driver.Spec) (driver.Process, error) {
	p, err := d.Runner.Start(ctx, spec)
	if err != nil && spec.Image != nil { // the advice for a machine without namespaces is none for an image
		return nil, err
	}
	if err != nil {
		return nil, d.explain(unseen(err, spec))
	}
	return p, nil
}

// Probe implements driver.Driver: it makes a process with everything that an instance
// gets, except for the program.
func (d *Driver) Probe(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var cfg launch.Config
	if err := d.prepare(driver.Spec{Path: "/", Dir: "/"}, &cfg); err != nil {
		return err
	}
	if err := launch.Try(cfg.Namespaces, append(cfg.Setup, cfg.Confine...), nil); err != nil {
		return d.explain(err)
	}
	return nil
}

func (d *Driver) prepare(spec driver.Spec, cfg *launch.Config) error {
	if d.err != nil {
		return unsupported(d.err, "")
	}
	cfg.Namespaces = d.flags(spec)
	cfg.Init = d.init
	cfg.InitArgs = []string{"ten: " + spec.Ref.String()}
	cfg.InitEnv = []string{driver.EnvStart + "=" + spec.Start}
	if spec.Image != nil {
		return d.prepareImage(spec, cfg)
	}
	root, err := rootfs.Plan(spec, true)
	if err != nil {
		return err
	}
	var w writable
	w.directories, w.files = root.Writable()
	cfg.Setup, cfg.Confine = d.setup(spec, root), d.confine(spec, w, nil)
	return nil
}

func (d *Driver) flags(spec driver.Spec) uintptr {
	flags := uintptr(unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS)
	if d.user {
		flags |= unix.CLONE_NEWUSER
	}
	if spec.Network == api.NetworkNone {
		flags |= unix.CLONE_NEWNET
	}
	return flags
}

// The names of steps that explain looks for.
const (
	stepMapUser    = "map the user"
	stepPropagate  = "make mounts private"
	stepCgroup     = "create cgroup namespace"
	stepProc       = "mount /proc"
	stepEnter      = "enter root directory"
	stepPrivileges = "forbid new privileges"
	stepLandlock   = "restrict writing"
	stepFilter     = "filter system calls"
)

// stage is where a root directory is put together, before the program enters it: a
// directory that every node has and of which no program sees anything.
const stage = "/sys"

// separate completes the program's namespaces.
func (d *Driver) separate(spec driver.Spec) []launch.Step {
	var steps []launch.Step
	if d.user {
		uid, gid := os.Geteuid(), os.Getegid()
		steps = append(steps,
			// The kernel wants this before an ordinary user may map a group.
			launch.WriteFile(stepMapUser, "/proc/self/setgroups", "deny"),
			launch.WriteFile(stepMapUser, "/proc/self/uid_map", fmt.Sprintf("%d %d 1\n", uid, uid)),
			launch.WriteFile(stepMapUser, "/proc/self/gid_map", fmt.Sprintf("%d %d 1\n", gid, gid)),
		)
	}
	if spec.Cgroup != nil { // only now: it begins at the cgroup that the process is in
		steps = append(steps, launch.Syscall(stepCgroup, unix.SYS_UNSHARE, unix.CLONE_NEWCGROUP))
	}
	if spec.Network == api.NetworkNone {
		steps = append(steps, launch.LoopbackUp("set up loopback"))
	}
	return append(steps, launch.Mount(stepPropagate, "", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
}

// setup makes what the program will see.
func (d *Driver) setup(spec driver.Spec, root *rootfs.Tree) []launch.Step {
	options := ""
	if spec.UID != 0 { // its processes only; without a user of its own there is nobody to hide from
		options = "hidepid=2"
	}
	steps := append(append(d.separate(spec), root.Steps(stage)...),
		launch.Mount(stepProc, "proc", stage+"/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, options),
		launch.EnterRoot(stepEnter, stage),
		launch.SetMount(rootfs.StepProtect+" /", "/", unix.MOUNT_ATTR_RDONLY, false),
		forbidCores(), // before the filter, which keeps it so
	)
	if d.user { // process 1 is the program's own user then, which could have it make calls
		steps = append(steps, noNewPrivileges(), filterBy(d.filter))
	}
	return steps
}

// hasCapability reports whether this process may use a capability.
func hasCapability(c uint) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return false
	}
	return data[c/32].Effective&(1<<(c%32)) != 0
}
