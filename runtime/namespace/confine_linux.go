//go:build amd64 || arm64

package namespace

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

// forbidden are system calls that no service needs and by which kernels have been taken over. They
// answer EPERM. Those that programs probe for answer ENOSYS, so that the program does without.
var forbidden = []seccomp.SyscallGroup{
	{Action: seccomp.ActionErrno | seccomp.Action(unix.EPERM), Names: []string{
		"acct", "add_key", "bpf", "delete_module", "finit_module", "fsconfig", "fsmount", "fsopen", "fspick", "init_module",
		"kcmp", "kexec_file_load", "kexec_load", "keyctl", "lookup_dcookie", "mount", "mount_setattr", "move_mount", "move_pages",
		"name_to_handle_at", "nfsservctl", "open_by_handle_at", "open_tree", "perf_event_open", "pivot_root", "process_vm_readv",
		"process_vm_writev", "quotactl", "quotactl_fd", "reboot", "request_key", "setns", "settimeofday", "clock_settime", "swapoff",
		"swapon", "syslog", "umount2", "unshare", "userfaultfd", "vhangup",
	}},
	{Action: seccomp.ActionErrno | seccomp.Action(unix.ENOSYS), Names: []string{
		"io_uring_enter", "io_uring_register", "io_uring_setup",
		"clone3", // its flags can't be looked at; libraries use clone then
	}},
}

// newNamespaces are the flags of clone that would give a program powers of its own.
var newNamespaces = []uint64{
	unix.CLONE_NEWUSER, unix.CLONE_NEWNS, unix.CLONE_NEWPID, unix.CLONE_NEWNET, unix.CLONE_NEWIPC, unix.CLONE_NEWUTS, unix.CLONE_NEWCGROUP,
}

// filter is the program by which the kernel judges system calls.
func filter() ([]bpf.RawInstruction, error) {
	policy := seccomp.Policy{DefaultAction: seccomp.ActionAllow, Syscalls: known(forbidden)}
	clones := seccomp.SyscallGroup{Action: seccomp.ActionErrno | seccomp.Action(unix.EPERM)}
	for _, flag := range newNamespaces {
		clones.NamesWithCondtions = append(clones.NamesWithCondtions, seccomp.NameWithConditions{
			Name: "clone", Conditions: seccomp.ArgumentConditions{{Argument: 0, Operation: seccomp.BitsSet, Value: flag}},
		})
	}
	policy.Syscalls = append(policy.Syscalls, clones)
	rules, err := policy.Assemble()
	if err != nil {
		return nil, fmt.Errorf("make system call filter: %w", err)
	}
	return bpf.Assemble(slices.Concat(first(), keepCoreLimit(), rules))
}

// What golang.org/x/sys does not name.
const (
	sysFileSetattr = 469        // file_setattr, new in Linux 6.17
	fsSetXattr     = 0x401c5820 // FS_IOC_FSSETXATTR
	fs32SetFlags   = 0x40046602 // FS_IOC32_SETFLAGS
)

// first is the part of the filter that the library can't make. The library lets calls of other
// architectures pass, by which 32-bit programs would get round the rest. And it compares all
// 64 bits of an argument, while ioctl looks at 32. The forbidden ioctls would let a program take
// its files out of the quota of its data directory.
func first() []bpf.Instruction {
	const number, arch, secondArgument = 0, 4, 24 // offsets in struct seccomp_data, little-endian
	forbidden := []uint32{fsSetXattr, unix.FS_IOC_SETFLAGS, fs32SetFlags}
	out := []bpf.Instruction{
		bpf.LoadAbsolute{Off: arch, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: auditArch, SkipTrue: 1},
		bpf.RetConstant{Val: uint32(seccomp.ActionErrno) | uint32(unix.ENOSYS)},
		bpf.LoadAbsolute{Off: number, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: sysFileSetattr, SkipTrue: uint8(len(forbidden) + 3)},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.SYS_IOCTL, SkipTrue: uint8(len(forbidden) + 3)},
		bpf.LoadAbsolute{Off: secondArgument, Size: 4},
	}
	for i, request := range forbidden {
		out = append(out, bpf.JumpIf{Cond: bpf.JumpEqual, Val: request, SkipTrue: uint8(len(forbidden) - i)}) //nolint:gosec // 3 at most
	}
	return append(out, bpf.Jump{Skip: 1}, bpf.RetConstant{Val: uint32(seccomp.ActionErrno) | uint32(unix.EPERM)})
}

// keepCoreLimit answers a program that sets its limit on core dumps as if it had done so. Programs
// that would fail otherwise want no core dumps, and there are none.
func keepCoreLimit() []bpf.Instruction {
	const number, firstArgument, secondArgument, thirdArgument = 0, 16, 24, 32
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: number, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.SYS_SETRLIMIT, SkipTrue: 7},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.SYS_PRLIMIT64, SkipTrue: 9},
		bpf.LoadAbsolute{Off: thirdArgument, Size: 4}, // the new limit, if any
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 0, SkipTrue: 2},
		bpf.LoadAbsolute{Off: thirdArgument + 4, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0, SkipTrue: 5},
		bpf.LoadAbsolute{Off: secondArgument, Size: 4},
		bpf.Jump{Skip: 1},
		bpf.LoadAbsolute{Off: firstArgument, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.RLIMIT_CORE, SkipTrue: 1},
		bpf.RetConstant{Val: uint32(seccomp.ActionErrno)}, // 0: done
	}
}

// known leaves out the calls that this architecture does not have.
func known(groups []seccomp.SyscallGroup) []seccomp.SyscallGroup {
	out := make([]seccomp.SyscallGroup, len(groups))
	for i, g := range groups {
		out[i].Action = g.Action
		for _, name := range g.Names {
			one := seccomp.Policy{DefaultAction: seccomp.ActionAllow, Syscalls: []seccomp.SyscallGroup{{Action: g.Action, Names: []string{name}}}}
			if _, err := one.Assemble(); err == nil {
				out[i].Names = append(out[i].Names, name)
			}
		}
	}
	return out
}

// lastCapability is the highest that this kernel knows.
func lastCapability() uintptr {
	b, err := os.ReadFile("/proc/sys/kernel/cap_last_cap")
	if n, perr := strconv.Atoi(strings.TrimSpace(string(b))); err == nil && perr == nil {
		return uintptr(n) //nolint:gosec // some forty
	}
	return unix.CAP_LAST_CAP
}

// confine returns the steps that take powers from a program. The filter comes last: it forbids some of
// the calls before it.
func (d *Driver) confine(spec driver.Spec, w writable, users *os.File) []launch.Step {
	steps := append([]launch.Step{noNewPrivileges()}, d.become(spec, users)...)
	header, none := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, new([2]unix.CapUserData)
	steps = append(steps, d.landlock(spec, w)...)
	steps = append(steps,
		launch.Syscall("drop capabilities", unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(none))).Keep(header).Keep(none), //nolint:gosec // audited: memory that the step keeps alive
	)
	if d.user { // it has it from process 1
		return steps
	}
	return append(steps, filterBy(d.filter))
}

// become returns the steps by which a program loses root and all capabilities that it could ever get.
// With users it enters that user namespace.
func (d *Driver) become(spec driver.Spec, users *os.File) (steps []launch.Step) {
	uid, gid := spec.UID, spec.GID
	if uid != 0 {
		if spec.Pids > 0 { // for its user alone, which has no other processes
			steps = append(steps, limit("limit processes", unix.RLIMIT_NPROC, uint64(spec.Pids)))
		}
		for fd, f := range map[uintptr]*os.File{1: spec.Stdout, 2: spec.Stderr} {
			if isPipe(f) { // or the program could not open /dev/stdout
				steps = append(steps, launch.Syscall("hand over output", unix.SYS_FCHOWN, fd, uintptr(uid), uintptr(gid)))
			}
		}
		steps = append(steps, launch.Syscall("leave ten's groups", unix.SYS_SETGROUPS, 0, 0))
	}
	if users != nil { // before the capabilities go: it brings them all back
		steps = append(steps, launch.Syscall("enter user namespace", unix.SYS_SETNS, users.Fd(), unix.CLONE_NEWUSER))
		uid, gid = spec.Image.User.UID, spec.Image.User.GID
	}
	for c := uintptr(0); c <= d.lastCapability; c++ {
		steps = append(steps, launch.Syscall(fmt.Sprintf("drop capability %d", c), unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c, 0, 0, 0))
	}
	if spec.UID == 0 {
		return steps
	}
	return append(steps,
		launch.Syscall(fmt.Sprintf("become group %d", gid), unix.SYS_SETRESGID, uintptr(gid), uintptr(gid), uintptr(gid)),
		launch.Syscall(fmt.Sprintf("become user %d", uid), unix.SYS_SETRESUID, uintptr(uid), uintptr(uid), uintptr(uid)),
	)
}

func noNewPrivileges() launch.Step {
	return launch.Syscall(stepPrivileges, unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
}

// filterBy has the kernel judge the system calls of a process and of all that it starts.
func filterBy(filter []bpf.RawInstruction) launch.Step {
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: (*unix.SockFilter)(unsafe.Pointer(&filter[0]))}                                      //nolint:gosec // audited: of one layout; some hundred
	return launch.Syscall(stepFilter, unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(program))).Keep(program).Keep(filter) //nolint:gosec // audited: memory that the step keeps alive
}

// forbidCores keeps crashes from leaving the program's memory, and its secrets, on the node.
// With a limit of 0 the kernel would still start the handler of a core_pattern like "|…", as
// root and outside of the program's cgroup; with 1 it does not.
func forbidCores() launch.Step {
	var own unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &own); err == nil && own.Max == 0 && !hasCapability(unix.CAP_SYS_RESOURCE) {
		return launch.Step{} // ten itself has 0, and may not raise it
	}
	return limit("forbid core dumps", unix.RLIMIT_CORE, 1)
}

func limit(what string, resource int, most uint64) launch.Step {
	l := &unix.Rlimit{Cur: most, Max: most}
	return launch.Syscall(what, unix.SYS_PRLIMIT64, 0, uintptr(resource), uintptr(unsafe.Pointer(l)), 0).Keep(l) //nolint:gosec // audited: memory that the step keeps alive
}

func isPipe(f *os.File) bool {
	if f == nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().Type() == fs.ModeNamedPipe
}
