package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// Specs is the current local state: this node's share only.
type Specs interface {
	Assignment(ref api.Ref) (api.Assignment, bool)
	Assigned(yield func(api.Assignment) bool)
	// Exists reports whether there is such an instance, here or anywhere. An instance that exists and
	// is not assigned has moved away.
	Exists(ref api.Ref) bool
}

// Data fetches what instances have left on other nodes.
type Data interface {
	// Reach waits until the node of that id can be asked for the data. Its errors are those of Fetch.
	Reach(ctx context.Context, ref api.Ref, from string) error
	// Fetch fills dir, which is empty, with the data that an instance has on the node of
	// that id. An error that wraps ErrNoData is final: the node has nothing. After any other, the
	// agent tries again.
	Fetch(ctx context.Context, ref api.Ref, from, dir string) error
	// Await returns nil once nothing of an instance can run on the node of that id any more. The instance
	// needs no data from there. After an error, the agent tries again.
	Await(ctx context.Context, ref api.Ref, from string) error
}

// ErrNoData says that the data of an instance can't be fetched, now or later.
var ErrNoData = errors.New("the data is lost")

// Gate is the traffic gate of each instance. Moving it never blocks for long and never
// calls back.
type Gate interface {
	// Open: the instance accepts connections at ep; requests flow, waiting ones included.
	Open(ref api.Ref, ep api.Endpoint)
	// Sleep closes the gate; a request wakes the instance.
	Sleep(ref api.Ref)
	// Down closes the gate; requests for the instance wait, weighted ones go elsewhere.
	Down(ref api.Ref)
	// Hold closes the gate; requests are refused.
	Hold(ref api.Ref)
	// TryClose does what Sleep does, but only when no request is open and none has ended
	// within idle. Otherwise it returns how long to wait before the next try.
	TryClose(ref api.Ref, idle time.Duration) (wait time.Duration, closed bool)
	// Drain waits until the accepted requests have finished, or ctx ends.
	Drain(ctx context.Context, ref api.Ref) error
}

// Output captures what programs print.
type Output interface {
	// Open returns the write ends for a new run; the caller closes its copies.
	Open(ref api.Ref) (stdout, stderr *os.File, err error)
	// Attach resumes the capture of an adopted instance.
	Attach(ref api.Ref) error
	// Close ends the capture of a run that has ended, everything in the pipes included.
	Close(ref api.Ref) error
}

// Readiness waits until a program accepts connections on the port or the socket.
type Readiness interface {
	// Wait counts a listener on the port when owns reports that its inode is the program's. Without
	// owns, any listener counts.
	Wait(ctx context.Context, port int, socket string, owns func(inode uint64) bool) (api.Endpoint, error)
}

// Checker checks an instance's health once; nil means healthy. After an error for which
// [api.IsShortage] holds, nobody can tell. With an empty path it only connects.
type Checker interface {
	Check(ctx context.Context, ref api.Ref, ep api.Endpoint, path string) error
}

// Reporter hands observations to the cluster. When it returns nil, Specs shows them.
type Reporter interface {
	Report(ctx context.Context, reports []api.Report) error
}

// Config is what an Agent is made of. Every field without a stated default is required.
type Config struct {
	NodeID    string
	DataDir   string // instances' data, {service}/{id}
	RunDir    string // the records by which the next ten finds the processes
	SocketDir string // instances' default sockets; its path should be short
	Drivers   map[api.Isolation]driver.Driver
	Specs     Specs
	Gate      Gate
	Output    Output
	Readiness Readiness
	Checker   Checker
	Reporter  Reporter
	Data      Data      // nil: instances have all their data here
	Storage   Storage   // nil: plain directories without quotas
	Limits    Limits    // nil: instances take what they want
	Bundles   Bundles   // nil: services with a bundle can't start
	Snapshots Snapshots // nil: data can't follow a deploy
	// Networks makes private networks. With nil only simulated programs of such services start.
	Networks *network.Manager
	// Hindrance says what else holds a running program back, and what to do; "" for nothing. It may be
	// nil.
	Hindrance func(api.Ref) string
	// LastFailover tells an instance's last failover from earlier ones; "" for none. It may be nil.
	LastFailover func(api.Ref) string
	// CheckMissing returns an error if an instance's data have vanished from this node while a replica
	// has them. The instance then does not start. It may be nil.
	CheckMissing func(context.Context, api.Ref) error
	// AwaitReplica waits, for a bounded time, until the replicas of an instance have its present data. It
	// may be nil.
	AwaitReplica func(context.Context, api.Ref)
	// Record is told when a program starts or ends, and why. It must not wait. It may be nil.
	Record func(api.Record)
	// ActorOf names who is behind a call; "" for nobody. It may be nil.
	ActorOf func(context.Context) string
	// StartPhase is told each phase of a start as it ends, before anybody who waits is answered. It must
	// not block, and may be nil.
	StartPhase func(ref api.Ref, name string, began, ended time.Time)
	// Hidden are paths that a program with a root directory of its own does not see: DataDir and other
	// files of ten's.
	Hidden []string

	MaxStarts  int                   // concurrent starts, of one service three in four; 0 means the larger of 4 and 2×GOMAXPROCS
	BootID     string                // names this boot of the machine; empty means the kernel's name
	Getenv     func(string) string   // nil means os.Getenv
	Now        func() time.Time      // nil means time.Now
	Random     func() float64        // in [0, 1), spreads the health checks; nil means rand.Float64
	Logger     *slog.Logger          // nil means none
	Registerer prometheus.Registerer // nil means none
}

func (c *Config) setDefaults() error {
	for name, missing := range map[string]bool{
		"DataDir": c.DataDir == "", "RunDir": c.RunDir == "", "SocketDir": c.SocketDir == "",
		"Specs": c.Specs == nil, "Gate": c.Gate == nil, "Output": c.Output == nil,
		"Readiness": c.Readiness == nil, "Checker": c.Checker == nil, "Reporter": c.Reporter == nil,
	} {
		if missing {
			return fmt.Errorf("create agent: Config.%s is not set", name)
		}
	}
	if c.MaxStarts <= 0 {
		c.MaxStarts = max(4, 2*runtime.GOMAXPROCS(0))
	}
	if c.BootID == "" {
		c.BootID = proc.BootID()
	}
	if c.Limits == nil {
		c.Limits = noLimits{}
	}
	if c.Hindrance == nil {
		c.Hindrance = func(api.Ref) string { return "" }
	}
	if c.LastFailover == nil {
		c.LastFailover = func(api.Ref) string { return "" }
	}
	if c.CheckMissing == nil {
		c.CheckMissing = func(context.Context, api.Ref) error { return nil }
	}
	if c.Getenv == nil {
		c.Getenv = os.Getenv
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Random == nil {
		c.Random = rand.Float64
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	return nil
}
