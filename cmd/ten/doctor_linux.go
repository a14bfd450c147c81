package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/listeners"
	"github.com/tenement-fleet/tenement/server/config"
)

const (
	firstInstancePort = 30000
	lastInstancePort  = 40000
	fewPorts          = 1000
	leastFiles        = 65536
	leastDisk         = api.Size(256) * api.MiB // the 64 MiB reserve, a snapshot and some logs
)

// examineMachine looks at the kernel, the file system and the network.
func (a *app) examineMachine(ctx context.Context, port int, tls *config.Config) []api.Capability {
	list := append([]api.Capability{checkKernel(), checkCgroups("/sys/fs/cgroup")}, a.checkFront(ctx, port, tls)...)
	list = append(list, checkInstancePorts("/proc/net"))
	dir, err := a.dataDirectory()
	if err != nil {
		list = append(list, needed(lacking("data directory", "name one with --data-dir", "%v", err)))
	} else {
		list = append(list, checkDataDir(dir), checkDisk(dir))
	}
	list = append(list, checkFiles())
	if c, ok := checkService(ctx); ok {
		list = append(list, c)
	}
	return list
}

// checkService reports whether systemd can restart the installed service while its programs run. It is
// not ok if there is no service, or if root runs it: then systemd always can.
func checkService(ctx context.Context) (c api.Capability, ok bool) {
	properties, err := exec.CommandContext(ctx, "systemctl", "show", "tenement.service",
		"--property=LoadState,User,KillMode,Delegate,DelegateSubgroup").Output()
	if err != nil {
		return c, false // without systemd there is no service
	}
	return serviceOf(string(properties))
}

// serviceOf reads systemd's properties of the service. A server of another user than root makes its
// control groups below the service's own group, which then takes no more processes. systemd starts a
// new server in that group, unless DelegateSubgroup names another.
func serviceOf(properties string) (c api.Capability, ok bool) {
	const name = "restart of the service"
	is := make(map[string]string)
	for line := range strings.Lines(properties) {
		property, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		is[property] = value
	}
	user := is["User"]
	if is["LoadState"] != "loaded" || user == "" || user == "root" || user == "0" {
		return c, false
	}
	switch {
	case is["Delegate"] != "yes" || is["DelegateSubgroup"] != "":
		return found(name, "as %s, programs run on", user), true
	case is["KillMode"] != "process":
		return found(name, "as %s, programs end with it", user), true
	default:
		return lacking(name, "serve as root, upgrade to systemd 254 or later, or have programs end with the server: KillMode=control-group in 'systemctl edit tenement'",
			"as %s: this systemd can't start it again while programs run, not after a crash either", user), true
	}
}

// checkKernel wants pidfds that can be waited for: by them ten finds its instances again.
func checkKernel() api.Capability {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return needed(lacking("kernel", "", "%v", err))
	}
	return kernelOf(unix.ByteSliceToString(u.Release[:]))
}

func kernelOf(release string) api.Capability {
	major, rest, _ := strings.Cut(release, ".")
	minor := rest
	if i := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' }); i >= 0 {
		minor = rest[:i]
	}
	m, err1 := strconv.Atoi(major)
	n, err2 := strconv.Atoi(minor)
	if err := errors.Join(err1, err2); err != nil {
		return needed(found("kernel", "%s", release)) // an unusual name: it may well work
	}
	if m < 5 || m == 5 && n < 4 {
		return needed(lacking("kernel", "upgrade to Linux 5.4 or later", "%s", release))
	}
	return needed(found("kernel", "%s", release))
}

// checkCgroups looks for version 2, by which ten enforces the limits of services.
func checkCgroups(root string) api.Capability {
	const name = "cgroups v2"
	b, err := os.ReadFile(filepath.Join(root, "cgroup.controllers"))
	if err != nil {
		fix := "boot with systemd.unified_cgroup_hierarchy=1, or mount -t cgroup2 none " + root
		if _, err := os.Stat(filepath.Join(root, "memory")); err == nil {
			return lacking(name, fix, "only version 1: services with a limit on memory, CPU, processes or disk traffic are refused")
		}
		return lacking(name, fix, "not mounted: services with a limit on memory, CPU, processes or disk traffic are refused")
	}
	have := strings.Fields(string(b))
	var missing []string
	for _, want := range []string{"cpu", "memory", "pids"} {
		if !slices.Contains(have, want) {
			missing = append(missing, want)
		}
	}
	if len(missing) > 0 {
		return lacking(name, "enable them in "+filepath.Join(root, "cgroup.subtree_control"), "no controllers for %s", strings.Join(missing, ", "))
	}
	if unix.Access(root, unix.W_OK) != nil {
		return lacking(name, "serve as root, or let systemd delegate a cgroup (Delegate=yes)", "this user may not make any")
	}
	return found(name, "controllers %s", strings.Join(have, ", "))
}

// checkPort wants the HTTP port to be free, or in use by this machine's ten.
func (a *app) checkPort(ctx context.Context, port int) api.Capability {
	name := "port " + strconv.Itoa(port)
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", ":"+strconv.Itoa(port))
	if err == nil {
		if err = ln.Close(); err == nil {
			return needed(found(name, "free"))
		}
	}
	serving := false
	if path, ok := a.socket(); ok && errors.Is(err, unix.EADDRINUSE) {
		c, clientErr := a.clientOf([]string{socketURL(path)}, "")
		if clientErr == nil {
			defer c.Close()
			ctx, cancel := context.WithTimeout(ctx, completionTime)
			defer cancel()
			_, healthErr := c.ServerHealth(ctx)
			_, away := errors.AsType[*client.UnreachableError](healthErr)
			serving = !away
		}
	}
	switch {
	case serving:
		return needed(found(name, "in use; a ten runs on this machine already"))
	case errors.Is(err, unix.EADDRINUSE):
		return needed(lacking(name, "stop the program that listens there (ss -ltnp), or serve on another with --port", "in use by another program"))
	case errors.Is(err, fs.ErrPermission):
		return needed(lacking(name, listeners.GetPrivilege, "this user may not listen there"))
	default:
		return needed(lacking(name, "serve on another with --port", "%v", err))
	}
}

// checkInstancePorts counts the free ones of the ports that instances get. Net is a directory as
// /proc/net is.
func checkInstancePorts(net string) api.Capability {
	const total = lastInstancePort - firstInstancePort + 1
	name := fmt.Sprintf("ports %d-%d", firstInstancePort, lastInstancePort)
	taken := map[int]bool{}
	err := listeners.Each(net, func(l listeners.Listener) {
		if p := int(l.Addr.Port()); firstInstancePort <= p && p <= lastInstancePort {
			taken[p] = true
		}
	})
	if err != nil {
		return lacking(name, "", "%v", err)
	}
	if free := total - len(taken); free < fewPorts {
		return needed(lacking(name, "end programs that listen on these ports", "only %d of %d free", free, total))
	}
	return needed(found(name, "%d of %d free", total-len(taken), total))
}

// checkDataDir wants a directory that this user can write to or make.
func checkDataDir(dir string) api.Capability {
	const name = "data directory"
	at := existing(dir)
	f, err := os.CreateTemp(at, ".ten-doctor-*")
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(f.Name()))
	}
	switch {
	case err != nil && at == dir:
		return needed(lacking(name, "make it writable for the user that serves, or name another with --data-dir", "%s: %v", dir, plain(err)))
	case err != nil:
		return needed(lacking(name, "make it for the user that serves, or name another with --data-dir", "%s can't be made: %v", dir, plain(err)))
	case at != dir:
		return needed(found(name, "%s, which 'ten serve' makes", dir))
	default:
		return needed(found(name, "%s, writable", dir))
	}
}

func checkDisk(dir string) api.Capability {
	const name = "disk space"
	var st unix.Statfs_t
	if err := unix.Statfs(existing(dir), &st); err != nil {
		return needed(lacking(name, "", "%v", err))
	}
	free := api.Size(st.Bavail) * api.Size(st.Bsize)
	if free < leastDisk {
		return needed(lacking(name, "free some: below its low-water mark the server refuses writes", "%s free, %s wanted", rough(free), leastDisk))
	}
	return needed(found(name, "%s free", rough(free)))
}

// checkFiles looks at the hard limit: Go raises the soft one to it.
func checkFiles() api.Capability {
	const name = "open files"
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return lacking(name, "", "%v", err)
	}
	if l.Max < leastFiles {
		return lacking(name, "raise the limit: LimitNOFILE=1048576 in the systemd unit, or ulimit -Hn", "at most %d: few connections at a time", l.Max)
	}
	return found(name, "at most %d", l.Max)
}

// existing returns dir or its nearest parent that exists.
func existing(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// plain returns an error's cause, without the name of a temporary file.
func plain(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// rough writes a size as people do, with one decimal place.
func rough(n api.Size) string {
	for _, u := range []struct {
		name string
		size api.Size
	}{{"TiB", api.TiB}, {"GiB", api.GiB}, {"MiB", api.MiB}} {
		if n >= u.size {
			return fmt.Sprintf("%.1f %s", float64(n)/float64(u.size), u.name)
		}
	}
	return n.String()
}
