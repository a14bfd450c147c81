package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Isolation is how strongly an instance is separated from its node and its neighbours.
type Isolation string

// The isolation levels, weakest first. If the build or the machine lacks a level, the error names
// it. A weaker one takes its place only if the service lists it in IsolationFallbacks.
const (
	IsolationProcess     Isolation = "process"     // a bare process: for trusted code
	IsolationNamespace   Isolation = "namespace"   // a user, root directory, pids, mounts and ipc of its own
	IsolationSandbox     Isolation = "sandbox"     // gVisor: a kernel of its own in user space
	IsolationWasm        Isolation = "wasm"        // a WebAssembly runtime
	IsolationFirecracker Isolation = "firecracker" // a Firecracker microVM
	IsolationQEMU        Isolation = "qemu"        // a QEMU microVM
)

// DefaultIsolation is the level of a service that names none.
const DefaultIsolation = IsolationNamespace

// Isolations lists every level that a service may ask for.
func Isolations() []Isolation {
	return []Isolation{
		IsolationProcess, IsolationNamespace, IsolationSandbox,
		IsolationWasm, IsolationFirecracker, IsolationQEMU,
	}
}

// Levels returns the isolation levels that an instance may run under, the wanted one first.
func (s *Service) Levels() []Isolation {
	return append([]Isolation{cmp.Or(s.Isolation, DefaultIsolation)}, s.IsolationFallbacks...)
}

// Network is the network that an instance is on.
type Network string

// The networks.
const (
	NetworkHost Network = "host" // the node's: it connects and listens like any program of the node
	NetworkNone Network = "none" // only a loopback of its own: others reach it through its unix socket
	// NetworkPrivate has a loopback and ports of its own, and a way to the internet. Only ten reaches the program.
	NetworkPrivate Network = "private"
)

// Networks lists every network.
func Networks() []Network { return []Network{NetworkHost, NetworkNone, NetworkPrivate} }

// NetworkOrHost returns the service's network or its default.
func (s *Service) NetworkOrHost() Network { return cmp.Or(s.Network, NetworkHost) }

// NodePort returns the port of the node that each of its instances takes; 0 for none.
func (s *Service) NodePort() int {
	if s.Network == NetworkPrivate {
		return 0
	}
	return s.Port
}

// Mount makes a path of the node visible to a program that has a root directory of its
// own: "SOURCE[:TARGET][:ro|:rw]". Target defaults to the same path, and ro is the default.
// Placeholders are those of [Expand].
type Mount string

// Parse returns a mount's parts. Both paths are absolute and clean.
func (m Mount) Parse() (source, target string, writable, ok bool) {
	parts := strings.Split(string(m), ":")
	if last := parts[len(parts)-1]; len(parts) > 1 && (last == "ro" || last == "rw") {
		writable, parts = last == "rw", parts[:len(parts)-1]
	}
	source, target = parts[0], parts[len(parts)-1]
	isPath := func(p string) bool { return path.IsAbs(p) && !hasNUL(p) && path.Clean(p) != "/" }
	if len(parts) > 2 || !isPath(source) || !isPath(target) {
		return "", "", false, false
	}
	return path.Clean(source), path.Clean(target), writable, true
}

// CgroupOf returns the name of the cgroup for all instances of a server. The data directory tells
// apart the servers of one machine.
func CgroupOf(dataDir string) string {
	sum := sha256.Sum256([]byte(dataDir))
	return "tenement-" + hex.EncodeToString(sum[:4])
}

// DefaultPidsLimit is how many processes and threads an instance may have without a limit of its
// own. It does not hold at the level process.
const DefaultPidsLimit = 512

// maxCPULimit is more than any machine has, in percent of one CPU.
const maxCPULimit = 100 * 4096

// HardLimits returns the fields of the limits that the service sets and a node must enforce.
// Node.Lacks has the same names.
func (s *Service) HardLimits() []string {
	var out []string
	for _, l := range []struct {
		field string
		given bool
	}{
		{"memory_limit", s.MemoryLimit > 0},
		{"cpu_shares", s.CPUShares > 0},
		{"cpu_limit", s.CPULimit > 0},
		{"pids_limit", s.PidsLimit > 0},
		{"io_limit", s.IOLimit > 0},
		{"storage_quota", s.StorageQuota > 0 && !s.StorageQuotaSoft},
	} {
		if l.given {
			out = append(out, l.field)
		}
	}
	return out
}

func (s *Service) validateIsolation(c *fieldChecks) {
	check(c, slices.Contains(Isolations(), s.Isolation), "isolation", s.Isolation, oneOf[Isolation](Isolations()))
	for i, level := range s.IsolationFallbacks {
		fine := slices.Contains(Isolations(), level) && level != s.Isolation && !slices.Contains(s.IsolationFallbacks[:i], level)
		check(c, fine, "isolation_fallbacks", level, "other levels than isolation, each once: "+oneOf[Isolation](Isolations()).String())
	}
	for _, m := range s.Mounts {
		_, _, _, ok := m.Parse()
		check(c, ok, "mounts", m, "SOURCE[:TARGET][:ro|:rw], both absolute paths other than /")
	}
	check(c, slices.Contains(Networks(), s.NetworkOrHost()), "network", s.Network, oneOf[Network](Networks()))
	check(c, s.NetworkOrHost() == NetworkHost || s.Image != "" || !slices.Contains(s.Levels(), IsolationProcess), "network", s.Network,
		`"host" where isolation may be "process"`)
}

// maxWritable bounds Service.Writable: each entry costs a mount at every start.
const maxWritable = 32

func (s *Service) validateWritable(c *fieldChecks) {
	if len(s.Writable) > maxWritable {
		check(c, false, "writable", len(s.Writable), fmt.Sprintf("at most %d folders", maxWritable))
		return
	}
	want := `folders below the working directory, such as "media" or "var/db", without ".", ".." or a slash at either end`
	if s.Image != "" {
		want = `folders of the image, such as "/var/lib/db" or "media", without ".", ".." or a slash at the end`
	}
	for i, p := range s.Writable {
		rel := p
		if s.Image != "" {
			rel = strings.TrimPrefix(p, "/")
		}
		if _, target, docker := strings.Cut(p, ":"); docker && s.Image != "" {
			check(c, false, "writable", p, wantNoColon(target))
			continue
		}
		below := fs.ValidPath(rel) && rel != "." && !hasNUL(p)
		check(c, below, "writable", p, want)
		overlaps := func(o string) bool { return strings.HasPrefix(p+"/", o+"/") || strings.HasPrefix(o, p+"/") }
		check(c, !below || !slices.ContainsFunc(s.Writable[:i], overlaps), "writable", p, "each folder once, and none inside another")
	}
}

// wantNoColon says what to write in place of Docker's SOURCE:TARGET[:MODE], given what follows the source.
func wantNoColon(target string) string {
	if target, _, _ = strings.Cut(target, ":"); !path.IsAbs(target) || target == "/" {
		target = "/var/lib/db"
	}
	return fmt.Sprintf(`only the folder in the image, such as %q: each instance has its own, which needs no name; mounts takes "/HOST:/INSIDE"`, path.Clean(target))
}
