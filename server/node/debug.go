package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/server/debug"
	"github.com/tenement-fleet/tenement/server/peering"
)

// debugWait bounds the wait for another node's files.
const debugWait = 9 * time.Second

// Debug implements httpapi.History.
func (h allHistory) Debug(ctx context.Context) (all []debug.Server) {
	answers, silent := askEveryNode(ctx, h.n, debugWait, peering.DebugFiles, peering.Empty{})
	for name, files := range answers {
		all = append(all, debug.Server{Name: name, Files: files})
	}
	for name, err := range silent {
		if unreached, ok := errors.AsType[*transport.Error](err); ok {
			err = unreached // without the URL of the call
		} else if peering.TooOld(err) {
			err = errors.New("its version of ten has no 'ten debug'")
		}
		all = append(all, debug.Server{Name: name, Err: err})
	}
	slices.SortFunc(all, func(a, b debug.Server) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// DebugFiles implements peering.History.
func (h allHistory) DebugFiles(ctx context.Context) []debug.File {
	n := h.n
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a Builder takes everything; level 1 prints no arguments
	return append(n.api.DebugFiles(ctx),
		debug.JSON("config.json", "The configuration that the server was started with, defaults included", n.cfg.Redacted()),
		debug.Text("machine.txt", "Kernel, memory, disk, limits, and what the machine can't do", n.machineFacts()),
		debug.Lines("log.jsonl", "The server's own last log lines, since its start", debug.Recent(n.log)),
		debug.Text("metrics.txt", "The server's Prometheus metrics", n.metricsText()),
		debug.Text("goroutines.txt", "What the server is doing", stacks.String()),
	)
}

func (n *Node) metricsText() string {
	var b strings.Builder
	families, err := n.registry.Gather()
	if err != nil {
		fmt.Fprintf(&b, "# incomplete: %q\n", err)
	}
	for _, f := range families {
		_, _ = expfmt.MetricFamilyToText(&b, f) // fails only for a family without samples
	}
	return b.String()
}

// kernelFiles say what the machine is and how it fares.
var kernelFiles = []string{
	"/etc/os-release", "/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo",
	"/proc/pressure/cpu", "/proc/pressure/memory", "/proc/pressure/io", "/proc/self/limits", "/proc/self/cgroup",
	"/sys/fs/cgroup/cgroup.controllers", "/proc/sys/fs/file-nr", "/proc/sys/net/ipv4/ip_local_port_range", "/proc/net/sockstat",
}

func (n *Node) machineFacts() string {
	var b strings.Builder
	fmt.Fprintf(&b, "clock: %s\nbuilt with: %s for %s/%s\ncpus: %d\nuid: %d\nisolation: %v\n",
		n.now().Format(time.RFC3339Nano), runtime.Version(), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), os.Getuid(), n.able.Levels)
	for _, what := range slices.Sorted(maps.Keys(n.able.Lacks)) {
		fmt.Fprintf(&b, "lacks %s: %s\n", what, n.able.Lacks[what])
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(n.cfg.DataDir, &fs); err != nil {
		fmt.Fprintf(&b, "data directory: unknown: %v\n", err)
	} else {
		block := api.Size(fs.Bsize)
		fmt.Fprintf(&b, "data directory: %d of %d MiB free, %d of %d inodes free, file system type %#x\n",
			api.Size(fs.Bavail)*block/api.MiB, api.Size(fs.Blocks)*block/api.MiB, fs.Ffree, fs.Files, fs.Type)
	}
	for _, name := range kernelFiles {
		text, err := os.ReadFile(name)
		if err != nil {
			text = fmt.Appendf(nil, "unknown: %v\n", err)
		}
		fmt.Fprintf(&b, "\n== %s\n%s", name, text)
	}
	return b.String()
}
