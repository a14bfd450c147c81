//go:build amd64 || arm64

package rootfs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/driver/launch"
)

const cgroupDir = "/sys/fs/cgroup"

// A program may write in these directories of a read-only image. They hold nothing that it misses at its
// next start. Those below its home are made; the others count if the image has them.
var (
	scratchDirs = []string{
		"/tmp", "/var/tmp", "/run", "/var/run", "/var/lock", "/var/cache", "/var/log", "/var/lib/nginx", "/var/lib/php/sessions", "/usr/local/tomcat/work",
	}
	scratchAtHome = []string{".cache", ".npm"}
	scratchAtWork = []string{"log", "logs", "tmp", "temp", ".next/cache"}
)

// takeFromNode adds the devices, the mounts and the instance's directories.
func (a *assembly) takeFromNode(spec driver.Spec) error {
	t := &Tree{kind: memory, options: "mode=755,size=1m"}
	spec.Cgroup, spec.Writable = nil, nil // only the program's own process can mount its cgroup
	spec.Resolver = ""                    // see takeFiles; a file that is written here could keep this mount from becoming read-only
	if err := t.addKernel(spec, !a.Kernel); err != nil {
		return err
	}
	delete(t.below, "tmp") // the image has its own
	delete(t.below, "var")
	if _, err := t.at(cgroupDir); err != nil {
		return err
	}
	targets := []string{"/dev", "/sys", spec.Data, spec.Socket}
	for _, m := range spec.Mounts {
		if err := t.mount(spec, m); err != nil {
			return fmt.Errorf("mount %s: %w", m.Source, err)
		}
		targets = append(targets, m.Target)
	}
	if err := errors.Join(t.hide(findSecrets(spec.Hidden)), t.addData(spec)); err != nil {
		return err
	}
	if err := launch.Do(append(t.Steps(benchNode), launch.SetMount(StepProtect+" "+benchNode, benchNode, frozen, false))...); err != nil {
		return err
	}
	for _, target := range targets {
		if target == "" {
			continue
		}
		mount, err := cloneMount(unix.AT_FDCWD, benchNode+target)
		if err != nil {
			return err
		}
		a.grafts = append(a.grafts, graft{mount, target})
	}
	return nil
}

// takeVolumes adds the parts of the data directory that the program sees in its image.
func (a *assembly) takeVolumes() error {
	for _, target := range a.spec.Image.Volumes {
		mount, err := cloneBelow(a.spec.Data, "."+target)
		if err == nil {
			a.grafts = append(a.grafts, graft{mount, target})
			err = unix.MountSetattr(int(mount.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: calm})
		}
		if err != nil {
			return fmt.Errorf("mount volume %s from %s: %w", target, a.spec.Data+target, err)
		}
	}
	return nil
}

// takeFiles adds the files in /etc that tell a program where and who it is.
func (a *assembly) takeFiles() error {
	host, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("look at the host name: %w", err)
	}
	files := map[string]string{"hostname": host + "\n", "hosts": a.spec.Hosts, "resolv.conf": a.spec.Resolver}
	for name, text := range files {
		if text == "" {
			b, _ := os.ReadFile("/etc/" + name) //nolint:gosec // the program does without, as the node does
			files[name] = string(b)
		}
	}
	a.addUser(files)
	for name, text := range files {
		if err := launch.Do(launch.MakeFile(bench+"/"+name, text)); err != nil {
			return err
		}
		mount, err := cloneMount(unix.AT_FDCWD, bench+"/"+name)
		if err != nil {
			return err
		}
		a.grafts = append(a.grafts, graft{mount, "/etc/" + name})
		if err := os.Chown(bench+"/"+name, a.spec.UID, a.spec.GID); err != nil { // entrypoints add to /etc/hosts
			return err
		}
	}
	return nil
}

// addUser adds passwd and group to files if those of the image do not name the program's user.
func (a *assembly) addUser(files map[string]string) {
	u := a.spec.Image.User
	if a.Kernel {
		u.UID, u.GID = a.spec.UID, a.spec.GID
		if u.Name == "root" {
			u.Name = "app"
		}
	}
	for file, entry := range map[string]string{
		"passwd": fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", u.Name, u.UID, u.GID, u.Home),
		"group":  fmt.Sprintf("%s:x:%d:\n", u.Name, u.GID),
	} {
		have, _ := driver.ReadIn(benchRoot, "/etc/"+file, driver.MostUserBytes) // an image may have none
		if id := strings.Split(entry, ":")[2]; !hasID(have, id) {
			files[file] = entry + have // the first entry of a name counts
		}
	}
}

func hasID(table, id string) bool {
	for line := range strings.Lines(table) {
		if fields := strings.SplitN(line, ":", 4); len(fields) == 4 && fields[2] == id {
			return true
		}
	}
	return false
}

// makePlaces makes the directories that every program expects, and keeps those for temporary files writable.
func (a *assembly) makePlaces() error {
	for _, dir := range []string{"/proc", "/dev", "/sys"} {
		if info, err := os.Lstat(dir); err == nil && !info.IsDir() {
			_ = os.Remove(dir) // or making it fails
		}
	}
	for _, dir := range []string{"/proc", "/run", "/tmp", "/var/tmp"} {
		if err := makePlace(dir, false); err != nil {
			return fmt.Errorf("make %s in the image: %w", dir, err)
		}
	}
	for _, dir := range []string{"/tmp", "/var/tmp"} {
		if info, err := os.Stat(dir); err == nil && info.Mode()&fs.ModeSticky == 0 {
			_ = os.Chmod(dir, fs.ModeSticky|0o777) //nolint:gosec // as programs expect it
		}
	}
	if a.spec.Image.Layer != "" && a.spec.Image.Beside == nil {
		return nil
	}
	dirs := slices.Clone(scratchDirs)
	for _, name := range scratchAtHome {
		dirs = append(dirs, path.Join(a.spec.Image.User.Home, name))
		_ = makePlace(dirs[len(dirs)-1], false) // a home may be /dev/null
	}
	for _, name := range scratchAtWork {
		dirs = append(dirs, path.Join(a.spec.Dir, name))
	}
	done := []string{"/"}
	for _, dir := range dirs {
		real, err := filepath.EvalSymlinks(dir)
		if err != nil || slices.Contains(done, real) {
			continue
		}
		done = append(done, real)
		if err := unix.Mount(real, real, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("make %s writable: %w", dir, err)
		}
	}
	return nil
}

// mostLinks is how many links to nowhere are followed to make a place.
const mostLinks = 8

// makePlace makes a file or a directory to mount on, unless there is one. It makes what a link leads to.
func makePlace(name string, file bool) error {
	links := mostLinks
	return makeThrough(name, file, &links)
}

func makeThrough(name string, file bool, links *int) error {
	for ; *links > 0; *links-- {
		if _, err := os.Stat(name); err == nil {
			return nil
		}
		if dir := path.Dir(name); dir != name {
			if err := makeThrough(dir, false, links); err != nil {
				return err
			}
		}
		target, err := os.Readlink(name)
		switch {
		case err != nil && file:
			return launch.Do(launch.MakeFile(name, ""))
		case err != nil:
			return plain(os.Mkdir(name, 0o755)) //nolint:gosec // in the image
		case !path.IsAbs(target):
			target = path.Join(driver.Resolved(path.Dir(name)), target)
		}
		name = target
	}
	return unix.ELOOP
}

// attachAll mounts the grafts, those above before those below. Of two at one place the later one counts.
func (a *assembly) attachAll() error {
	slices.SortStableFunc(a.grafts, func(x, y graft) int { return cmp.Compare(len(x.target), len(y.target)) })
	for _, g := range a.grafts {
		info, err := g.mount.Stat()
		if err == nil {
			err = makePlace(g.target, !info.IsDir())
		}
		if err == nil {
			err = unix.MoveMount(int(g.mount.Fd()), "", unix.AT_FDCWD, g.target, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
		}
		if errors.Is(err, unix.EINVAL) {
			err = errors.New("a file can't take the place of a directory, nor a directory that of a file")
		}
		if err != nil {
			return fmt.Errorf("mount %s in the image: %w", g.target, err)
		}
	}
	return nil
}

// findProgram returns the absolute path of the program in the thread's root, or why it can't be executed.
func findProgram(spec driver.Spec) (string, error) {
	dirs := []string{""}
	if !strings.Contains(spec.Path, "/") {
		dirs = filepath.SplitList(spec.Getenv("PATH"))
	}
	for _, dir := range dirs {
		name := path.Join(dir, spec.Path)
		if !path.IsAbs(name) {
			name = path.Join(spec.Dir, name)
		}
		if info, err := os.Stat(name); dir == "" && len(dirs) == 1 || err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return name, launch.Executable(name)
		}
	}
	return "", fmt.Errorf("execute %s: the image has no such program in PATH=%s", strconv.Quote(spec.Path), spec.Getenv("PATH"))
}
