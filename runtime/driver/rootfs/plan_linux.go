//go:build amd64 || arm64

package rootfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// systemPaths are what programs are made of.
var systemPaths = []string{"/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/usr", "/nix/store", "/gnu/store", "/var/lib/gems"}

// systemFiles are patterns of what libraries read in /etc: names, addresses, certificates,
// fonts. Other files there may be the node's secrets.
var systemFiles = []string{
	"alternatives", "ca-certificates*", "crypto-policies", "fonts", "gai.conf", "host.conf", "hostname", "hosts", "java*",
	"ld.so.*", "locale*", "magic*", "mime.types", "nodejs", "nsswitch.conf", "os-release", "perl", "php*", "pki", "protocols",
	"python*", "resolv.conf", "services", "ssl", "terminfo", "timezone",
}

func isSystemFile(name string) bool {
	return slices.ContainsFunc(systemFiles, func(pattern string) bool {
		ok, _ := filepath.Match(pattern, name) // the patterns are right
		return ok
	})
}

var deviceFiles = []string{"full", "null", "random", "urandom", "zero"}

// room returns how much each of the three places for temporary files holds, which are in
// memory. Without a memory limit they take at most a quarter of the machine's together.
func room(limit, machine api.Size) api.Size {
	if limit == 0 {
		limit = min(machine/12, api.GiB)
	}
	return max(limit, 16*api.MiB)
}

// scratchSize is room as the option of a mount.
func scratchSize(spec driver.Spec) (string, error) {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return "", fmt.Errorf("look at the machine's memory: %w", err)
	}
	return strconv.FormatInt(int64(room(spec.Memory, api.Size(uint64(machine.Totalram)*uint64(machine.Unit)))), 10), nil
}

// system returns the part of a root directory that all programs have in common.
func system() (*Tree, error) {
	t := &Tree{kind: memory, options: "mode=755,size=1m"}
	for _, p := range systemPaths {
		info, err := os.Lstat(p)
		if err != nil {
			continue // not on this node
		}
		if info.Mode().Type() != fs.ModeSymlink || filepath.Dir(p) != "/" {
			if err := t.show(p, p, false); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			continue
		}
		target, err := os.Readlink(p)
		if err != nil {
			return nil, fmt.Errorf("look at %s: %w", p, err)
		}
		t.put(filepath.Base(p), &Tree{kind: linked, source: target})
	}
	settings, err := os.ReadDir("/etc") // once for all patterns: this is part of every start
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look at /etc: %w", plain(err))
	}
	for _, e := range settings {
		if !isSystemFile(e.Name()) {
			continue
		}
		p := filepath.Join("/etc", e.Name())
		if err := t.show(p, p, false); err != nil && !errors.Is(err, fs.ErrNotExist) { // a link to nowhere
			return nil, err
		}
	}
	if zone, err := os.Readlink("/etc/localtime"); err == nil {
		t.below["etc"].put("localtime", &Tree{kind: linked, source: zone})
	}
	return t, nil
}

// image returns a root directory of the node's as it is seen.
func image(dir string) (*Tree, error) {
	t := &Tree{kind: bound, source: dir}
	if err := t.open(); err != nil {
		return nil, fmt.Errorf("open root directory: %w", err)
	}
	t.kind, t.options, t.mirror = memory, "mode=755,size=1m", ""
	return t, nil
}

// Plan returns the root directory of the program of spec, without anything that the program must not
// see. With devices it has those that do no harm; without, the program runs on a kernel that has its
// own.
func Plan(spec driver.Spec, devices bool) (*Tree, error) {
	t, err := system()
	if spec.Root != "" {
		t, err = image(spec.Root)
	}
	if err != nil {
		return nil, err
	}
	if err := t.addKernel(spec, devices); err != nil {
		return nil, err
	}
	for _, m := range spec.Mounts {
		if err := t.mount(spec, m); err != nil {
			return nil, fmt.Errorf("mount %s: %w", m.Source, err)
		}
	}
	if spec.Root == "" {
		if err := t.addProgram(spec); err != nil {
			return nil, err
		}
	}
	hidden := findSecrets(spec.Hidden)
	if err := t.hide(hidden); err != nil {
		return nil, err
	}
	if err := t.addApp(spec); err != nil {
		return nil, fmt.Errorf("mount bundle: %w", err)
	}
	if err := t.addData(spec); err != nil {
		return nil, err
	}
	if err := t.openWays(spec); err != nil {
		return nil, err
	}
	t.freezeApp(spec)
	return t, t.addView(hidden)
}

// addData shows what is the instance's own, to write.
func (t *Tree) addData(spec driver.Spec) error {
	for _, p := range []string{spec.Data, spec.Socket} {
		if p == "" {
			continue
		}
		if err := t.show(p, p, true); err != nil {
			return err
		}
	}
	for _, name := range spec.Writable {
		if err := t.addWritable(spec, name); err != nil {
			return fmt.Errorf("make %s writable: %w", name, err)
		}
	}
	return nil
}

// openWays lets a program with a user of its own reach its directories and its file.
func (t *Tree) openWays(spec driver.Spec) error {
	if spec.UID == 0 || spec.Root != "" {
		return nil
	}
	for _, p := range []string{spec.Data, spec.Socket, spec.Dir, spec.Path} {
		if here, exact := t.nearest(p); !exact && (here.exact || driver.Contains(spec.Data, p)) {
			continue // the program owns the way
		}
		if p != "" && !spec.InApp(p) && t.shows(p) && !t.leadsAway(p) {
			if err := t.openWay(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// mount shows what the service asks for. A link that the program has put in its data directory must
// not lead out of it.
func (t *Tree) mount(spec driver.Spec, m driver.Mount) error {
	real, err := filepath.EvalSymlinks(m.Source)
	if err != nil {
		return plain(err)
	}
	own := spec.Data != "" && driver.Contains(driver.Resolved(spec.Data), real)
	switch {
	case spec.App != "" && m.Target == driver.AppDir:
		return errors.New("the service's bundle is at " + driver.AppDir)
	case spec.Data != "" && driver.Contains(spec.Data, m.Source) && !own:
		return errors.New("it leads out of the data directory")
	case spec.Data != "" && driver.Contains(spec.Data, m.Target):
		return fmt.Errorf("what is in %s is for the program to decide", spec.Data)
	}
	for _, hidden := range spec.Hidden {
		if !own && driver.Contains(driver.Resolved(hidden), real) {
			return fmt.Errorf("%s is not for instances to see", hidden)
		}
	}
	return t.show(real, m.Target, m.Writable)
}

// addKernel adds devices, places for temporary files, and who there is.
func (t *Tree) addKernel(spec driver.Spec, devices bool) error {
	size, err := scratchSize(spec)
	if err != nil {
		return err
	}
	scratch := Tree{kind: memory, writable: true, options: "mode=1777,size=" + size}
	places := []place{{"/proc", Tree{}}, {"/run", Tree{}}, {"/sys", Tree{}}, {"/dev", Tree{}}, {"/tmp", scratch}, {"/var/tmp", scratch}}
	if devices {
		places = append(places,
			place{"/dev/shm", scratch}, place{"/dev/fd", Tree{kind: linked, source: "/proc/self/fd"}}, place{"/dev/stdin", Tree{kind: linked, source: "/proc/self/fd/0"}},
			place{"/dev/stdout", Tree{kind: linked, source: "/proc/self/fd/1"}}, place{"/dev/stderr", Tree{kind: linked, source: "/proc/self/fd/2"}},
		)
		for _, name := range deviceFiles {
			places = append(places, place{"/dev/" + name, Tree{kind: bound, source: "/dev/" + name, file: true, writable: true, devices: true}})
		}
	}
	if devices && spec.Terminal {
		for _, name := range []string{"/dev/tty", spec.Stdin.Name()} {
			places = append(places, place{name, Tree{kind: bound, source: name, file: true, writable: true, devices: true}})
		}
	}
	if devices && spec.Cgroup != nil {
		places = append(places, place{cgroupDir, Tree{kind: cgroups}})
	}
	if spec.Root == "" {
		places = append(places, users(spec)...)
	}
	if spec.Resolver != "" {
		places = append(places, place{"/etc/hosts", Tree{kind: written, source: spec.Hosts}}, place{"/etc/resolv.conf", Tree{kind: written, source: spec.Resolver}})
	}
	for _, p := range places {
		here, err := t.at(p.name)
		if err != nil {
			return err
		}
		*here = p.what
	}
	return nil
}

type place struct {
	name string
	what Tree
}

// ownName is the name of the user who runs ten; "app" if the node has none for it.
var ownName = sync.OnceValue(func() string {
	if u, err := user.Current(); err == nil && u.Username != "" {
		return u.Username
	}
	return "app"
})

// users names the program's user: its own, or the ordinary user who runs ten.
func users(spec driver.Spec) []place {
	name, uid, gid := "app", spec.UID, spec.GID
	if uid == 0 {
		name, uid, gid = ownName(), os.Geteuid(), os.Getegid()
	}
	user, group := "", ""
	if uid != 0 {
		user, group = fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", name, uid, gid, spec.Data), fmt.Sprintf("%s:x:%d:\n", name, gid)
	}
	return []place{
		{"/etc/passwd", Tree{kind: written, source: "root:x:0:0::/:/bin/sh\n" + user + "nobody:x:65534:65534::/:/bin/false\n"}},
		{"/etc/group", Tree{kind: written, source: "root:x:0:\n" + group + "nogroup:x:65534:\n"}},
	}
}

// strays reports whether a path leads out of where the program may put links.
func strays(spec driver.Spec, path string) bool {
	own := []string{spec.Data}
	for _, m := range spec.Mounts {
		if m.Writable {
			own = append(own, m.Source)
		}
	}
	return slices.ContainsFunc(own, func(dir string) bool {
		return dir != "" && driver.Contains(dir, path) && !driver.Contains(driver.Resolved(dir), driver.Resolved(path))
	})
}
