package limits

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
	"syscall"
	"time"

	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// Config is what [Groups] are made from.
type Config struct {
	// Name is that of the group of all instances, a server's own on its machine.
	Name string
	// DataDir is on the disk that io_limit is about.
	DataDir string
	// Mountpoint is where cgroups are; empty means /sys/fs/cgroup.
	Mountpoint string
}

// Groups are the cgroups of a server's instances.
type Groups struct {
	mountpoint string
	base       string // the group of all, below mountpoint
	lacks      map[string]string
	major      int64 // of the disk
	minor      int64
}

// controllers are the parts of the kernel that enforce the limits of a service, by field.
var controllers = map[string]string{
	"memory_limit": "memory", "cpu_shares": "cpu", "cpu_limit": "cpu", "pids_limit": "pids", "io_limit": "io",
}

// Open makes the group of all instances. [Groups.Lacks] tells what the machine lacks; that is no
// error.
func Open(cfg Config) *Groups {
	g := &Groups{mountpoint: cfg.Mountpoint, lacks: make(map[string]string)}
	if g.mountpoint == "" {
		g.mountpoint = "/sys/fs/cgroup"
	}
	have, err := g.open(cfg.Name)
	if err != nil {
		g.base = ""
	}
	for field, controller := range controllers {
		switch {
		case err != nil:
			g.lacks[field] = err.Error()
		case !slices.Contains(have, controller):
			g.lacks[field] = "the kernel offers no cgroup controller " + controller
		}
	}
	if g.major, g.minor, err = diskOf(cfg.DataDir); err != nil && g.lacks["io_limit"] == "" {
		g.lacks["io_limit"] = err.Error()
	}
	return g
}

// Lacks returns the limits, by the field of a service, that can't be enforced here, and why.
func (g *Groups) Lacks() map[string]string { return g.lacks }

const noVersion2 = "it takes cgroups version 2, with all controllers, which this machine does not have: " +
	"boot it with systemd.unified_cgroup_hierarchy=1"

func (g *Groups) open(name string) (have []string, err error) {
	b, err := os.ReadFile(filepath.Join(g.mountpoint, "cgroup.controllers"))
	if err != nil || len(strings.Fields(string(b))) == 0 {
		return nil, errors.New(noVersion2)
	}
	parent := "/"
	if os.Geteuid() != 0 { // then it may be allowed to make some below its own
		if parent, err = ownGroup("/proc/self/cgroup"); err != nil {
			return nil, err
		}
	}
	b, err = os.ReadFile(filepath.Join(g.mountpoint, parent, "cgroup.controllers"))
	if err != nil {
		return nil, fmt.Errorf("look for cgroup controllers: %w", err)
	}
	have = strings.Fields(string(b))
	g.base = path.Join(parent, name)
	if err := os.MkdirAll(g.path(), 0o755); err != nil { //nolint:gosec // as all cgroups are
		return nil, fmt.Errorf("%w: serve as root, or let systemd delegate a cgroup (Delegate=yes)", err)
	}
	wanted := slices.DeleteFunc([]string{"cpu", "io", "memory", "pids"}, func(c string) bool { return !slices.Contains(have, c) })
	err = g.enable(parent, wanted)
	if errors.Is(err, syscall.EBUSY) { // it has processes, and then it can't divide what it has
		err = errors.Join(g.moveOut(parent), g.enable(parent, wanted))
	}
	if err == nil && slices.Contains(wanted, "memory") {
		err = g.leaveMemory()
	}
	return have, errors.Join(err, g.enable(g.base, wanted))
}

// leaveMemory keeps all instances together from taking what ten and the system need.
func (g *Groups) leaveMemory() error {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return fmt.Errorf("look at the machine's memory: %w", err)
	}
	all := uint64(machine.Totalram) * uint64(machine.Unit)
	most := all - min(all/4, uint64(api.GiB))
	if err := os.WriteFile(g.path("memory.max"), strconv.AppendUint(nil, most, 10), 0); err != nil {
		return fmt.Errorf("limit the memory of all instances: %w", err)
	}
	return nil
}

func (g *Groups) path(below ...string) string {
	return filepath.Join(append([]string{g.mountpoint, g.base}, below...)...)
}

func (g *Groups) enable(group string, all []string) error {
	text := "+" + strings.Join(all, " +")
	if err := os.WriteFile(filepath.Join(g.mountpoint, group, "cgroup.subtree_control"), []byte(text), 0); err != nil {
		return fmt.Errorf("enable cgroup controllers: %w", err)
	}
	return nil
}

// moveOut puts the processes of a group, of which this is one, into one below it.
func (g *Groups) moveOut(group string) error {
	leaf := filepath.Join(g.mountpoint, group, "ten")
	if err := os.MkdirAll(leaf, 0o755); err != nil { //nolint:gosec // as all cgroups are
		return fmt.Errorf("make room for cgroups: %w", err)
	}
	b, err := os.ReadFile(filepath.Join(g.mountpoint, group, "cgroup.procs"))
	if err != nil {
		return fmt.Errorf("make room for cgroups: %w", err)
	}
	for _, pid := range strings.Fields(string(b)) {
		err := os.WriteFile(filepath.Join(leaf, "cgroup.procs"), []byte(pid), 0)
		if err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("make room for cgroups: %w", err)
		}
	}
	return nil
}

// ownGroup returns the cgroup of this process.
func ownGroup(file string) (string, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("find own cgroup: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			return strings.TrimSuffix(group, "/ten"), nil // where moveOut of an earlier ten has put this one's parent
		}
	}
	return "", errors.New("find own cgroup: " + noVersion2)
}

// New returns the directory of a new cgroup for an instance that is started at an isolation
// level; nil where there are no cgroups and the service asks for no limits. [Groups.Tighten]
// applies the rest of the limits.
func (g *Groups) New(ref api.Ref, s *api.Service, level api.Isolation) (*os.File, error) {
	for _, field := range s.HardLimits() {
		if why := g.lacks[field]; why != "" {
			return nil, fmt.Errorf("enforce %s: %s", field, why)
		}
	}
	if g.base == "" {
		return nil, nil //nolint:nilnil // see above
	}
	if err := g.Remove(ref); err != nil { // of a run that ended while no ten was there
		return nil, err
	}
	err := os.Mkdir(g.path(ref.String()), 0o755) //nolint:gosec // as all cgroups are
	if err == nil {
		err = g.update(ref, g.atStart(s, level))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("limit %s: %w", ref, err), g.Remove(ref))
	}
	f, err := os.Open(g.path(ref.String()))
	if err != nil {
		return nil, fmt.Errorf("limit %s: %w", ref, err)
	}
	return f, nil
}

// Tighten applies the limits that [Groups.New] has left out, once the program runs.
func (g *Groups) Tighten(ref api.Ref, s *api.Service) error {
	if g.base == "" {
		return nil
	}
	if err := g.update(ref, g.afterStart(s)); err != nil {
		return fmt.Errorf("limit %s: %w", ref, err)
	}
	return nil
}

func (g *Groups) update(ref api.Ref, r *cgroup2.Resources) error {
	m, err := cgroup2.Load(path.Join(g.base, ref.String()), cgroup2.WithMountpoint(g.mountpoint))
	if err != nil {
		return err
	}
	return m.Update(r)
}

// The weights of a group that is starting a program, and of one whose service names none.
const (
	startWeight   = 10_000
	defaultWeight = 100
)

// atStart returns the limits that hold from the beginning. Until the program is executed, its
// process shares ten's memory and ten waits for it. So what slows the process down slows ten down,
// and killing the whole group would kill ten.
func (g *Groups) atStart(s *api.Service, level api.Isolation) *cgroup2.Resources {
	r := &cgroup2.Resources{}
	if s.MemoryLimit > 0 {
		most, none := int64(s.MemoryLimit), int64(0)
		r.Memory = &cgroup2.Memory{Max: &most, Swap: &none}
	}
	if n := Pids(s, level); n > 0 && g.lacks["pids_limit"] == "" {
		r.Pids = &cgroup2.Pids{Max: int64(n)}
	}
	if g.lacks["cpu_shares"] == "" {
		weight := uint64(startWeight)
		r.CPU = &cgroup2.CPU{Weight: &weight}
	}
	return r
}

func (g *Groups) afterStart(s *api.Service) *cgroup2.Resources {
	r := &cgroup2.Resources{}
	if s.MemoryLimit > 0 {
		whole := true
		r.Memory = &cgroup2.Memory{OOMGroup: &whole}
	}
	if g.lacks["cpu_shares"] == "" {
		weight := uint64(cmp.Or(s.CPUShares, defaultWeight))
		r.CPU = &cgroup2.CPU{Weight: &weight}
	}
	if s.CPULimit > 0 {
		quota := int64(s.CPULimit) * period / 100
		r.CPU.Max = cgroup2.NewCPUMax(&quota, nil)
	}
	if s.IOLimit > 0 {
		rate := uint64(s.IOLimit)
		r.IO = &cgroup2.IO{Max: []cgroup2.Entry{
			{Type: cgroup2.ReadBPS, Major: g.major, Minor: g.minor, Rate: rate},
			{Type: cgroup2.WriteBPS, Major: g.major, Minor: g.minor, Rate: rate},
		}}
	}
	return r
}

// period is the kernel's default of cpu.max, in microseconds.
const period = 100_000

// Hits returns how often the limits of an instance's present run were met.
func (g *Groups) Hits(ref api.Ref) Hits {
	read := func(file, key string) int {
		b, _ := os.ReadFile(g.path(ref.String(), file)) // without the group there is nothing to be counted
		for line := range strings.Lines(string(b)) {
			var n int
			if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok && name == key {
				_, _ = fmt.Sscan(value, &n) // the kernel writes numbers
				return n
			}
		}
		return 0
	}
	return Hits{
		OOMKills: read("memory.events", "oom_kill"), PidsRefused: read("pids.events", "max"), Throttled: read("cpu.stat", "nr_throttled"),
	}
}

// removeWait bounds the wait for processes that were killed.
const removeWait = 5 * time.Second

// Remove ends whatever is left of an instance, wherever it has hidden itself, and removes
// its cgroup.
func (g *Groups) Remove(ref api.Ref) error {
	dir := g.path(ref.String())
	if _, err := os.Stat(dir); g.base == "" || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	m, err := cgroup2.Load(path.Join(g.base, ref.String()), cgroup2.WithMountpoint(g.mountpoint))
	if err == nil {
		err = m.Kill()
	}
	if err != nil {
		return fmt.Errorf("end what is left of %s: %w", ref, err)
	}
	for began, pause := time.Now(), 100*time.Microsecond; ; pause = min(2*pause, 50*time.Millisecond) {
		err := removeAll(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if !errors.Is(err, syscall.EBUSY) || time.Since(began) > removeWait {
			return fmt.Errorf("remove cgroup of %s: %w", ref, err)
		}
		time.Sleep(pause)
	}
}

// removeAll removes a cgroup and those that its programs have made in it. Its files can't be
// removed, and go with it.
func removeAll(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return unix.Rmdir(dir)
}

// diskOf returns the number of the disk, not of the partition, that a directory is on.
func diskOf(dir string) (major, minor int64, err error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("find disk of %s: %w", dir, err)
	}
	device := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	at, err := filepath.EvalSymlinks(device)
	if err != nil {
		return 0, 0, fmt.Errorf("%s is on no disk of its own", dir)
	}
	if _, err := os.Stat(filepath.Join(at, "partition")); err == nil {
		at = filepath.Dir(at)
	}
	b, err := os.ReadFile(filepath.Join(at, "dev"))
	if err != nil {
		return 0, 0, fmt.Errorf("find disk of %s: %w", dir, err)
	}
	if _, err := fmt.Sscanf(string(b), "%d:%d", &major, &minor); err != nil {
		return 0, 0, fmt.Errorf("find disk of %s: %w", dir, err)
	}
	return major, minor, nil
}
