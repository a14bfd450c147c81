package machine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/limits"
	"github.com/tenement-fleet/tenement/runtime/namespace"
	"github.com/tenement-fleet/tenement/runtime/network"
	"github.com/tenement-fleet/tenement/runtime/process"
	"github.com/tenement-fleet/tenement/runtime/sandbox"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/config"
)

// NewDrivers returns every driver of this build, by the level it provides.
func NewDrivers() (map[api.Isolation]driver.Driver, error) {
	bare, err := process.New()
	if err != nil {
		return nil, err
	}
	ns, err := namespace.New()
	if err != nil {
		return nil, err
	}
	box, err := sandbox.New()
	if err != nil {
		return nil, err
	}
	return map[api.Isolation]driver.Driver{bare.Name(): bare, ns.Name(): ns, box.Name(): box}, nil
}

// InstallSandbox installs and tries the sandbox's runtime, and returns its path. Progress goes to say.
func InstallSandbox(ctx context.Context, say func(string)) (file string, err error) {
	if err := sandbox.Install(ctx, say); err != nil {
		return "", err
	}
	d, err := sandbox.New()
	if err != nil {
		return "", err
	}
	return sandbox.Installed, errors.Join(d.Probe(ctx), d.Close())
}

// Abilities is what a machine can do for services.
type Abilities struct {
	Levels []api.Isolation   // the levels that work, weakest first
	Lacks  map[string]string // why a level or a limit does not work, by its name
	Limits agent.Limits
	// Networks says that programs are real, so that a private network has to be made for them.
	Networks bool
}

// Examine finds out what this machine can do. Simulated programs get no limits.
func Examine(ctx context.Context, drivers map[api.Isolation]driver.Driver, dataDir string, simulated bool) Abilities {
	RememberProbes(drivers, dataDir)
	a := Abilities{Lacks: make(map[string]string)}
	for _, level := range api.Isolations() {
		d, built := drivers[level]
		if !built {
			a.Lacks[string(level)] = "this build has no driver for it"
		} else if err := d.Probe(ctx); err != nil {
			a.Lacks[string(level)] = err.Error()
		} else {
			a.Levels = append(a.Levels, level)
		}
	}
	if simulated {
		return Abilities{Levels: a.Levels}
	}
	groups := limits.Open(limits.Config{Name: api.CgroupOf(dataDir), DataDir: existingDir(dataDir)})
	maps.Copy(a.Lacks, groups.Lacks())
	a.Limits, a.Networks = groups, true
	if err := probeImages(dataDir); err != nil {
		a.Lacks[api.LacksImages] = err.Error()
	}
	if err := network.Permitted(); err != nil {
		a.Lacks[api.LacksNetwork] = err.Error()
	}
	return a
}

// RememberProbes makes slow drivers cache the result of their probe. A slow start would delay the end
// of programs whose lease has run out.
func RememberProbes(drivers map[api.Isolation]driver.Driver, dataDir string) {
	for _, d := range drivers {
		if r, ok := d.(interface{ Remember(file string) }); ok {
			r.Remember(config.Internal(dataDir, "runsc"))
		}
	}
}

// existingDir returns a directory, or the first above it that exists.
func existingDir(dir string) string {
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// Check returns an error for each setting of a service that the machine can't provide.
func (a Abilities) Check(s *api.Service) error {
	var errs api.FieldErrors
	works := func(level api.Isolation) bool {
		return slices.Contains(a.Levels, level) || !slices.Contains(api.Isolations(), level)
	}
	if !slices.ContainsFunc(s.Levels(), works) { // Validate reports unknown levels
		level := string(s.Levels()[0])
		errs = append(errs, api.FieldError{
			Field: "isolation", Got: level, Want: "a level that works here: " + words(a.Levels) + " (" + a.Lacks[level] + ")",
		})
	}
	if why := a.Lacks[api.LacksImages]; why != "" && s.Image != "" {
		errs = append(errs, api.FieldError{Field: "image", Got: s.Image, Want: "a machine that runs images (" + why + ")"})
	} else if why := a.Lacks[api.LacksNetwork]; why != "" && s.Network == api.NetworkPrivate {
		errs = append(errs, api.FieldError{Field: "network", Got: string(s.Network), Want: `network = "host" on this machine (for a private network ` + why + ")"})
	}
	for _, field := range s.HardLimits() {
		why := a.Lacks[field]
		if why == "" {
			continue
		}
		want := "a limit that this machine can enforce (" + why + ")"
		if field == "storage_quota" {
			want += "; storage_quota_soft = true has it measured only"
		}
		errs = append(errs, api.FieldError{Field: field, Got: limitOf(s, field), Want: want})
	}
	if len(errs) > 0 {
		return errs
	}
	return nil
}

func limitOf(s *api.Service, field string) string {
	return fmt.Sprint(map[string]any{
		"memory_limit": s.MemoryLimit, "cpu_shares": s.CPUShares, "cpu_limit": s.CPULimit, "pids_limit": s.PidsLimit,
		"io_limit": s.IOLimit, "storage_quota": s.StorageQuota,
	}[field])
}

func words(levels []api.Isolation) string {
	out := make([]string, len(levels))
	for i, l := range levels {
		out[i] = string(l)
	}
	return strings.Join(out, ", ")
}

// Capabilities lists what this machine can enforce, and how to get the rest.
func Capabilities(ctx context.Context, dataDir string) []api.Capability {
	return append(isolationLevels(ctx), images(dataDir), storageQuotas(dataDir), cloudMetadata())
}

func probeImages(dataDir string) error {
	return namespace.ProbeImages(existingDir(dataDir), int(tenants().First))
}

func images(dataDir string) api.Capability {
	c := api.Capability{Name: "container images", OK: true, Detail: "work"}
	if err := probeImages(dataDir); err != nil {
		c.OK, c.Detail, c.Fix = false, err.Error(), "serve as root on Linux 5.19 or later, with the data directory on ext4, xfs or btrfs"
	}
	return c
}

func storageQuotas(dataDir string) api.Capability {
	c := api.Capability{Name: "storage quotas", Fix: "serve as root, or use storage_quota_soft = true, by which usage is only measured"}
	s, err := storage.Open(storage.Config{DataDir: existingDir(dataDir)})
	if err != nil {
		c.Detail = err.Error()
		return c
	}
	c.Detail, c.OK = s.Lacks()["storage_quota"], len(s.Lacks()) == 0
	switch s.Method() {
	case api.QuotaByProject:
		c.Detail = "project quotas of the file system"
	case api.QuotaByImage:
		c.Detail = "each instance with one gets a file system in a file; project quotas are faster: mount with prjquota"
	}
	if err := s.Close(); err != nil {
		c.Detail, c.OK = err.Error(), false
	}
	return c
}

func isolationLevels(ctx context.Context) []api.Capability {
	drivers, err := NewDrivers()
	if err != nil {
		return []api.Capability{{Name: "isolation", Required: true, Detail: err.Error()}}
	}
	var list []api.Capability
	for _, level := range api.Isolations() {
		c := api.Capability{Name: "isolation " + string(level)}
		d, built := drivers[level]
		switch {
		case !built:
			c.Detail, c.Fix = "this build has no driver for it", "it comes with a later version; use one that is ok"
		default:
			if err := d.Probe(ctx); err != nil {
				c.Detail, c.Fix = err.Error(), `isolation = "process" works everywhere and is for trusted code`
				if errors.Is(err, sandbox.ErrMissing) {
					c.Fix = "run 'ten sandbox install' as root"
				}
			} else {
				c.OK, c.Detail = true, "works"
			}
		}
		list = append(list, c)
	}
	return list
}

// Capacity bounds the sum of the limits of this machine's instances.
func Capacity(cfg *config.Config) api.Capacity {
	c := api.Capacity{CPUs: runtime.NumCPU() * cfg.Cluster.CPUOvercommit}
	var info syscall.Sysinfo_t
	if err := syscall.Sysinfo(&info); err == nil {
		c.Memory = api.Size(uint64(info.Totalram)*uint64(info.Unit)) * api.Size(cfg.Cluster.MemoryOvercommit)
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(cfg.DataDir, &fs); err == nil {
		c.Storage = api.Size(fs.Blocks) * api.Size(fs.Bsize)
	}
	return c
}
