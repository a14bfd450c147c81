//go:build amd64 || arm64

package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
	"github.com/tenement-fleet/tenement/runtime/driver/launch/nofile"
	"github.com/tenement-fleet/tenement/runtime/driver/rootfs"
)

// The OCI bundle and all that runsc writes are in a file system in memory that only the
// instance's mount namespace has, and that ends with it: nothing of it is ever left on the
// node. It covers a directory that every kernel has and that runsc has no use for.
const (
	bundle   = "/proc/bus"
	rootDir  = bundle + "/root"
	newsFile = bundle + "/news"
	// executed is what the news say when the program runs; all else is runsc's complaints.
	executed = "executed"

	shell = "/bin/sh"
)

// prepare makes runsc the program that is started, with a bundle that runs the one of spec.
func (d *Driver) prepare(spec driver.Spec, cfg *launch.Config) error {
	runsc, err := Find()
	if err != nil {
		return err
	}
	for _, text := range append(append([]string{spec.Path, spec.Dir}, spec.Args...), spec.Env...) {
		if strings.ContainsRune(text, 0) {
			return fmt.Errorf("execute %s: %q holds a NUL byte: %w", spec.Path, text, syscall.EINVAL)
		}
	}
	config, mounts, err := d.root(spec, cfg)
	if err != nil {
		return err
	}
	text, err := json.Marshal(config)
	if err != nil {
		return fmt.Errorf("write bundle: %w", err)
	}
	network := spec.Network
	if network == "" || network == api.NetworkPrivate { // runsc itself is in the private network
		network = api.NetworkHost
	}
	sockets := "none"
	if spec.Socket != "" { // not always: it makes a start longer by 60 ms
		sockets = "create"
	}
	cfg.Path, cfg.Dir = runsc, "/"
	cfg.Args = []string{
		"--root=" + bundle + "/state", "--log=" + newsFile, "--network=" + string(network), "--host-uds=" + sockets,
		"--ignore-cgroups", "--overlay2=none", "--host-settings=ignore", "run", "--bundle=" + bundle, "ten",
	}
	if spec.Image != nil { // its volumes and sockets are part of its root, which commands share
		cfg.Args = slices.Insert(cfg.Args, slices.Index(cfg.Args, "run"), "--file-access=shared", "--host-uds=all")
	}
	cfg.Env = []string{"PATH=" + os.Getenv("PATH"), driver.EnvStart + "=" + spec.Start}
	cfg.Namespaces = unix.CLONE_NEWPID | unix.CLONE_NEWNS
	cfg.Setup = append([]launch.Step{
		launch.Mount("make mounts private", "", "/", "", unix.MS_REC|unix.MS_SLAVE, ""),
		launch.Mount("mount /proc", "proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""),
		launch.Mount("mount bundle", "ten", bundle, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700"),
		launch.MakeFile(bundle+"/config.json", string(text)),
		launch.MakeFile(newsFile, ""),
		launch.MakeDir(rootDir, 0o755),
	}, mounts...)
	if os.Geteuid() != 0 {
		cfg.Namespaces |= unix.CLONE_NEWUSER
		cfg.Setup = append(becomeRoot(), cfg.Setup...)
	}
	cfg.Init = d.init
	cfg.InitArgs = []string{"ten: " + spec.Ref.String()}
	cfg.InitEnv = []string{driver.EnvStart + "=" + spec.Start}
	return nil
}

// root returns the bundle's config.json, and the steps that make its root directory.
func (d *Driver) root(spec driver.Spec, cfg *launch.Config) (*specs.Spec, []launch.Step, error) {
	if spec.Image != nil {
		img, err := rootfs.AssembleImage(spec, rootfs.ImageOptions{Kernel: true, At: rootDir})
		if err != nil {
			return nil, nil, err
		}
		cfg.Files, spec.Path = append(cfg.Files, img.Mounts), img.Path
		c := d.config(spec, nil)
		// The node's mounts say what is writable. runsc would follow the image's links to further mounts as root.
		c.Root.Readonly = false
		return c, []launch.Step{launch.Attach(rootfs.StepRoot, img.Mounts, rootDir)}, nil
	}
	if err := startable(spec); err != nil {
		return nil, nil, err
	}
	root, err := rootfs.Plan(spec, false)
	if err != nil {
		return nil, nil, err
	}
	directories, files := root.Writable()
	return d.config(spec, append(directories, files...)), root.Steps(rootDir), nil
}

// startable returns the error that the kernel would return for a program that can't be started. That
// of runsc is less plain.
func startable(spec driver.Spec) error {
	if spec.Root != "" {
		return nil
	}
	if err := rootfs.Executable(spec); err != nil {
		return err
	}
	if info, err := os.Stat(spec.OnNode(spec.Dir)); err != nil {
		return fmt.Errorf("enter working directory %s: %w", spec.Dir, errors.Unwrap(err))
	} else if !info.IsDir() {
		return fmt.Errorf("enter working directory %s: %w", spec.Dir, syscall.ENOTDIR)
	}
	return nil
}

// becomeRoot makes an ordinary user root in a user namespace in which there is nobody else.
func becomeRoot() []launch.Step {
	const what = "map the user"
	return []launch.Step{
		launch.WriteFile(what, "/proc/self/setgroups", "deny"),
		launch.WriteFile(what, "/proc/self/uid_map", fmt.Sprintf("0 %d 1\n", os.Geteuid())),
		launch.WriteFile(what, "/proc/self/gid_map", fmt.Sprintf("0 %d 1\n", os.Getegid())),
	}
}

// config is the bundle's config.json. Package rootfs plans the root directory. What is writable must be
// mounted once more: gVisor takes everything else for read-only, and nobody else's to change, which
// makes it fast.
func (d *Driver) config(spec driver.Spec, writable []string) *specs.Spec {
	c := &specs.Spec{
		Version:  specs.Version,
		Hostname: d.host,
		Root:     &specs.Root{Path: rootDir, Readonly: true},
		Process: &specs.Process{
			User: specs.User{UID: uint32(spec.UID), GID: uint32(spec.GID)}, // 0 is ten's, also where that is not root
			Args: append([]string{spec.Path}, spec.Args...),
			Env:  append(append([]string{}, spec.Env...), driver.EnvStart+"="+spec.Start),
			Cwd:  spec.Dir, Terminal: spec.Terminal, NoNewPrivileges: true, Capabilities: &specs.LinuxCapabilities{},
		},
		Hooks: &specs.Hooks{Poststart: []specs.Hook{{Path: shell, Args: []string{shell, "-c", "echo " + executed + " >>" + newsFile}}}},
		Linux: &specs.Linux{},
	}
	if limit, ok := nofile.Original(); ok {
		c.Process.Rlimits = []specs.POSIXRlimit{{Type: "RLIMIT_NOFILE", Soft: limit.Soft, Hard: limit.Hard}}
	}
	c.Mounts = []specs.Mount{{Type: "tmpfs", Source: "shm", Destination: "/dev/shm", Options: []string{"mode=1777"}}} // gVisor's own is root's alone
	for _, path := range writable {
		c.Mounts = append(c.Mounts, specs.Mount{Type: "bind", Source: rootDir + path, Destination: path, Options: []string{"rbind", "rw"}})
	}
	return c
}
