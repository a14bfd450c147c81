//go:build amd64 || arm64

package namespace

import (
	"fmt"
	"sync"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
	"github.com/tenement-fleet/tenement/runtime/driver/rootfs"
)

// pretence is the filter by which calls that change an owner or the user succeed without effect. An image
// that begins as root makes them on its way to an ordinary user. Here it has one user, who owns everything.
var pretence = sync.OnceValues(func() ([]bpf.RawInstruction, error) {
	policy := seccomp.Policy{DefaultAction: seccomp.ActionAllow, Syscalls: known([]seccomp.SyscallGroup{{Action: seccomp.ActionErrno, Names: []string{
		"capset", "chown", "fchown", "fchownat", "lchown", "setfsgid", "setfsuid", "setgid", "setgroups", "setregid", "setresgid", "setresuid",
		"setreuid", "setuid",
	}}})}
	rules, err := policy.Assemble()
	if err != nil {
		return nil, fmt.Errorf("make system call filter: %w", err)
	}
	for i, rule := range rules { // the library takes errno 0 for EPERM
		if rule == (bpf.RetConstant{Val: uint32(seccomp.ActionErrno) | uint32(unix.EPERM)}) {
			rules[i] = bpf.RetConstant{Val: uint32(seccomp.ActionErrno)}
		}
	}
	return bpf.Assemble(rules)
})

// ProbeImages returns why this machine can't run images that lie below a directory as that user; nil if it can.
func ProbeImages(dir string, uid int) error { return rootfs.ProbeImages(dir, uid) }

// prepareImage is prepare for the program of a container image.
func (d *Driver) prepareImage(spec driver.Spec, cfg *launch.Config) error {
	img, err := rootfs.AssembleImage(spec, rootfs.ImageOptions{At: "/"})
	if err != nil {
		return err
	}
	cfg.Files = append(cfg.Files, img.Mounts)
	user := spec.Image.User
	users, err := launch.NewUsers(user.UID, user.GID, spec.UID)
	if err != nil {
		return err
	}
	cfg.Files = append(cfg.Files, users)
	const kernels = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	// The image names the working directory. It is entered while there is no /proc, through which it
	// could name one of ten's descriptors.
	cfg.Path, cfg.Dir = img.Path, "."
	cfg.Setup = append(d.separate(spec),
		launch.Attach(rootfs.StepRoot, img.Mounts, stage),
		launch.EnterRoot(stepEnter, stage),
		launch.Enter(spec.Dir),
		launch.Mount(stepProc, "proc", "/proc", "proc", kernels, "hidepid=2"),
		forbidCores(),
	)
	if spec.Cgroup != nil {
		cfg.Setup = append(cfg.Setup, launch.Mount("mount cgroup", "cgroup2", "/sys/fs/cgroup", "cgroup2", kernels|unix.MS_RDONLY, ""))
	}
	cfg.Confine = append(d.confine(spec, writable{directories: []string{"/"}}, users), launch.CloseFrom(3))
	if user.FromRoot {
		filter, err := pretence()
		if err != nil {
			return err
		}
		cfg.Confine = append(cfg.Confine, filterBy(filter))
	}
	if spec.Image.Init {
		cfg.Init = nil
	}
	return nil
}
