package server

import (
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/proxy/front"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/server/config"
)

const (
	// perConnection is the machine's memory for each allowed connection. The worst connection, one
	// whose answer is not read, costs a third of it.
	perConnection = 256 << 10
	// ownFiles is the number of descriptors reserved for the state, the programs and the other
	// servers. At most a quarter of all descriptors is reserved.
	ownFiles = 1024
)

// newBound decides how many connections visitors may have.
func newBound(cfg *config.Config, log *slog.Logger) *front.Bound {
	return front.NewBound(bounds(cfg, log))
}

// newCallsBound allows as many HTTP connections to internal names again. In one bound, visitors would take
// the room that their own requests need for calls.
func newCallsBound(cfg *config.Config, log *slog.Logger) *front.Bound {
	b := bounds(cfg, slog.New(slog.DiscardHandler))
	return front.NewBound(front.BoundConfig{Connections: b.Connections, Descriptors: b.Descriptors, Logger: log})
}

// newStreams allows as many TCP connections to instances again. All share the descriptors.
func newStreams(cfg *config.Config) *stream.Set {
	b := bounds(cfg, slog.New(slog.DiscardHandler))
	return stream.NewSet(stream.Config{Most: b.Connections, Descriptors: b.Descriptors})
}

func bounds(cfg *config.Config, log *slog.Logger) front.BoundConfig {
	b := front.BoundConfig{Connections: cfg.MaxConnections, TrustedProxies: cfg.TrustedNetworks(), ProxyProtocol: cfg.ProxyProtocol, Logger: log}
	most := 0
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err == nil {
		most = int(uint64(info.Totalram) * uint64(info.Unit) / perConnection) //nolint:gosec,unconvert // no machine has that much; its type depends on the system
	}
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil {
		b.Descriptors = int(files.Cur - min(files.Cur/4, ownFiles)) //nolint:gosec // the kernel allows 2³⁰
		enough := b.Descriptors / 2                                 // a request takes another one, to its program
		if most = min(most, enough); b.Connections > enough {
			log.Warn("max_connections is more than the limit on open files allows", "max_connections", b.Connections, "allowed", enough)
			b.Connections = enough
		}
	}
	if b.Connections == 0 {
		b.Connections = most
	}
	return b
}
