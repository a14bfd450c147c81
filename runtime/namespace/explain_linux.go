//go:build amd64 || arm64

package namespace

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
	"github.com/tenement-fleet/tenement/runtime/driver/rootfs"
)

// explain turns the failure of a step that only this driver makes into an error that
// wraps driver.ErrUnsupported and says what the machine lacks. Other errors pass.
func (d *Driver) explain(err error) error {
	step, ok := errors.AsType[*launch.StepError](err)
	if !ok {
		return err
	}
	return explain(err, step, d.user, sysctl)
}

func explain(err error, step *launch.StepError, user bool, sysctl func(string) string) error {
	switch step.What {
	case launch.CreateNamespaces, stepMapUser, stepPropagate, stepCgroup, rootfs.StepRoot, stepProc, stepEnter, stepPrivileges, stepFilter:
	default:
		if !strings.HasPrefix(step.What, rootfs.StepProtect) {
			return err
		}
	}
	if errors.Is(step, syscall.EAGAIN) || errors.Is(step, syscall.ENOMEM) {
		return err // a shortage, which may pass
	}
	return unsupported(err, lacking(step, user, sysctl))
}

// unseen explains why a program that is on the node can't be executed.
func unseen(err error, spec driver.Spec) error {
	step, ok := errors.AsType[*launch.StepError](err)
	if ok && spec.InApp(spec.Path) && spec.Root == "" && step.What == "execute "+spec.Path {
		if why := rootfs.Executable(spec); why != nil {
			return fmt.Errorf("start %s: %w", spec.Ref, why)
		}
	}
	if !ok || step.Err != syscall.ENOENT || spec.Root != "" { //nolint:errorlint // where more is known, more is said
		return err
	}
	for _, name := range []string{spec.Path, spec.Dir} {
		if _, statErr := os.Stat(spec.OnNode(name)); statErr != nil {
			return err
		}
	}
	for _, name := range []string{spec.Dir, spec.Path, launch.InterpreterOf(spec.Path)} {
		if missing := rootfs.Unseen(spec, name); missing != "" {
			return fmt.Errorf("%w: %s", err, driver.MountAdvice(missing))
		}
	}
	return fmt.Errorf("%w: it runs in a root directory of its own, and something that it needs is not there: name it in mounts", err)
}

// unsupported adds to an error what is lacking and how to do without.
func unsupported(err error, lack string) error {
	if lack != "" {
		lack = ": " + lack
	}
	return fmt.Errorf(`%w%s (%w; isolation = "process" runs the service without namespaces)`, err, lack, driver.ErrUnsupported)
}

// lacking says what the machine lacks, as far as a failed step tells; "" when it does not.
func lacking(step *launch.StepError, user bool, sysctl func(string) string) string {
	switch {
	case errors.Is(step, syscall.ENOSPC) || user && sysctl("user/max_user_namespaces") == "0":
		for _, kind := range []string{"user", "pid", "mnt", "ipc", "uts"} {
			name := "user/max_" + kind + "_namespaces"
			if v := sysctl(name); v == "0" {
				return "sysctl " + strings.ReplaceAll(name, "/", ".") + " = 0 forbids them"
			}
		}
		return "a limit of sysctl user.max_*_namespaces is used up"
	case errors.Is(step, syscall.EINVAL) && step.What == launch.CreateNamespaces:
		return "this kernel was built without some of the pid, mount, ipc, uts and user namespaces"
	case errors.Is(step, syscall.ENOSYS) && strings.HasPrefix(step.What, rootfs.StepProtect):
		return "mounts can be protected since Linux 5.12"
	case user && sysctl("kernel/unprivileged_userns_clone") == "0":
		return "ten does not run as root, and sysctl kernel.unprivileged_userns_clone = 0 denies user namespaces to others"
	case user && sysctl("kernel/apparmor_restrict_unprivileged_userns") == "1":
		return "ten does not run as root, and sysctl kernel.apparmor_restrict_unprivileged_userns = 1 " +
			"denies user namespaces to programs without an AppArmor profile that allows userns"
	case step.What == stepProc && errors.Is(step, syscall.EPERM) && user:
		return "parts of this machine's own /proc are covered by other mounts, as in most containers, " +
			"and then only root may mount another"
	case errors.Is(step, syscall.EPERM) && user:
		return "ten does not run as root (or lacks CAP_SYS_ADMIN), and something, perhaps a container's seccomp filter " +
			"or a chroot, denies user namespaces"
	case errors.Is(step, syscall.EPERM) || errors.Is(step, syscall.EACCES):
		return "something denies them even to root: perhaps a container's seccomp filter, SELinux or AppArmor"
	default:
		return ""
	}
}

// sysctl returns the value of a kernel setting, "" when this kernel does not have it.
func sysctl(name string) string {
	b, err := os.ReadFile(filepath.Join("/proc/sys", filepath.FromSlash(name)))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
