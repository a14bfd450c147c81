package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/gossip"
	"github.com/tenement-fleet/tenement/consensus/leader"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/front"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fence"
	"github.com/tenement-fleet/tenement/runtime/health"
	"github.com/tenement-fleet/tenement/runtime/logs"
	"github.com/tenement-fleet/tenement/runtime/network"
	"github.com/tenement-fleet/tenement/runtime/runner"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/alerts"
	"github.com/tenement-fleet/tenement/server/backups"
	"github.com/tenement-fleet/tenement/server/bundles"
	"github.com/tenement-fleet/tenement/server/certificates"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/history"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/machine"
	"github.com/tenement-fleet/tenement/server/names"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/peers"
	"github.com/tenement-fleet/tenement/server/registry"
	"github.com/tenement-fleet/tenement/server/replicas"
	"github.com/tenement-fleet/tenement/server/scrape"
	"github.com/tenement-fleet/tenement/server/telemetry"
	"github.com/tenement-fleet/tenement/server/usage"
)

// declareAgain is the pause before the file is declared again after a temporary error.
const declareAgain = 5 * time.Second

const (
	catchUpWait = 10 * time.Second
	declareWait = 10 * time.Second
)

// Config configures [Open].
type Config struct {
	*config.Config
	Version string
	Logger  *slog.Logger
	Now     func() time.Time
	Drivers map[api.Isolation]driver.Driver
	Machine machine.Abilities
	// Guard names the program that kills instances whose lease has ended. Empty means no guard.
	Guard string
	// Fatal ends the process after a storage error that makes going on unsafe.
	Fatal   func(error)
	Upgrade func(context.Context, api.UpgradeRequest) (api.UpgradeResult, error)
	// HTTPPort is the port of the HTTP API and the proxy.
	HTTPPort string
	// Uncounted reports whether an earlier server still has requests for an instance.
	Uncounted func(api.Ref) bool
	// Bound limits the listeners' connections. The node exports its metrics.
	Bound *front.Bound
	// Streams holds the TCP connections that are carried to instances, and the sockets for the next node.
	Streams *stream.Set
	// Calls takes the HTTP connections of programs to internal names. Their requests come back to [Node.Proxy].
	Calls func(net.Conn)
	// Start is for the history.
	Start Start
}

// Node holds everything that needs the data directory. Only one process at a time has it open.
type Node struct {
	cfg  *config.Config
	log  *slog.Logger
	now  func() time.Time
	able machine.Abilities

	httpPort string // an upgrade keeps it, whatever cfg says
	began    Start

	registry  *prometheus.Registry
	peers     *peers.Peers
	storage   *storage.Store
	logs      *logs.Store
	consensus *consensus.Node
	calls     *peering.Cluster
	bundles   *bundles.Store
	backups   *backups.Keeper
	router    *route.Router
	replicas  *replicas.Keeper
	lease     *lease
	readiness *health.Readiness
	networks  *network.Manager // nil for simulated programs
	hosts     knownHosts       // of the other servers
	adopted   bool             // the agent knows every running program
	mover     *mover
	agent     *agent.Agent
	runner    *runner.Runner
	pump      *pump
	shutdowns *leader.Shutdowns
	web       *secret.WebCertificates
	provider  *registry.Registry
	api       *httpapi.Server
	proxy     *proxy.Proxy
	usage     gauges
	exporter  *scrape.Exporter

	certificates *certificates.Keeper
	history      *history.Store

	tcp   tcp
	names *names.Keeper

	observers observers
	alerts    *alerts.Keeper

	leaving atomic.Bool     // set before the others are told
	life    context.Context // see Done
	end     context.CancelCauseFunc

	wg   sync.WaitGroup // a step of undo waits for it
	undo []func() error // the steps of Release, run in reverse
	last func() error   // the extra step of Close, if any

	saving sync.WaitGroup // runs beside the steps of undo
}

// Open starts a node on the data directory. When it returns, the running programs are adopted and
// requests can be answered. On an error it leaves nothing open.
func Open(ctx context.Context, opts Config) (_ *Node, err error) {
	n := &Node{cfg: opts.Config, log: opts.Logger, now: opts.Now, able: opts.Machine, httpPort: opts.HTTPPort}
	n.usage.sizes = usage.NewSizes()
	n.life, n.end = context.WithCancelCause(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	machine.RememberProbes(opts.Drivers, opts.DataDir) // the directory may not have existed before
	for _, step := range []func(context.Context, Config) error{
		n.openHistory, n.openPeers, n.openStorage, n.openStores, n.openBundles, n.openBackups, n.openReplicas, n.openMoves, n.openRouter, n.openCertificates, n.openAlerts,
		n.openObservers, n.openNetworks, n.openNames, n.openAgent, n.openRunner, n.openHTTP, n.openGossip, n.openTCP, n.start, n.serveTCP, n.prepareNetworks,
		n.beginNames,
	} {
		if err := step(ctx, opts); err != nil {
			return nil, err
		}
	}
	return n, nil
}

func (n *Node) onClose(f func() error) { n.undo = append(n.undo, f) }

func (n *Node) path(parts ...string) string {
	return config.Internal(n.cfg.DataDir, parts...)
}

// openPeers opens the peer port.
func (n *Node) openPeers(ctx context.Context, opts Config) (err error) {
	if n.registry, err = telemetry.NewRegistry(telemetry.Build{Version: opts.Version}); err != nil {
		return err
	}
	if err = n.registry.Register(opts.Bound); err != nil {
		return fmt.Errorf("register metrics of connections: %w", err)
	}
	n.peers, err = peers.Open(ctx, peers.Config{
		Config: n.cfg, Version: opts.Version, Logger: n.log, Now: opts.Now, Registerer: n.registry,
	})
	if err == nil {
		n.onClose(n.peers.Release)
		n.last = func() error { return n.peers.Close(ctx) }
		err = n.openWeb()
	}
	return err
}

// openStorage finds out how the instances' data can be kept within their quotas.
func (n *Node) openStorage(context.Context, Config) (err error) {
	n.storage, err = storage.Open(storage.Config{DataDir: n.cfg.DataDir, Dir: n.path(), Logger: n.log, Registerer: n.registry, Sleepers: meters{n}})
	if err != nil {
		return err
	}
	n.onClose(n.storage.Close)
	n.able.Lacks = maps.Clone(n.able.Lacks)
	if lacks := n.storage.Lacks(); len(lacks) > 0 && n.able.Lacks == nil {
		n.able.Lacks = lacks
	} else {
		maps.Copy(n.able.Lacks, lacks)
	}
	for _, s := range n.cfg.Services { // one unrunnable service does not stop the others
		if err := n.able.Check(s); err != nil {
			n.log.Error("a service can't run here", "service", s.Name, "problem", err)
		}
	}
	return nil
}

// openStores opens the logs and the replicated state concurrently. A joining server waits here until
// it is a member.
func (n *Node) openStores(ctx context.Context, opts Config) error {
	join, err := n.peers.Join(ctx)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var logsErr, stateErr error
	wg.Go(func() { //nolint:contextcheck // logs.Open takes none
		n.logs, logsErr = logs.Open(logs.Config{
			Dir: n.path("logs"), MaxAge: n.cfg.LogMaxAge.Std(), MaxSize: n.cfg.LogMaxSize,
			Logger: n.log, Now: opts.Now, Registerer: n.registry,
		})
	})
	wg.Go(func() {
		n.consensus, stateErr = consensus.Open(ctx, consensus.Config{
			Dir: n.path(), Logger: n.log, Now: opts.Now, Registerer: n.registry,
			Node: n.describe(opts), Fatal: opts.Fatal,
			Transport: n.peers.Port.RaftTransport(), Join: join,
			Forward: n.peers.Writes.Forward, ReadIndex: n.peers.Client.ReadIndex, Authorize: n.authorize,
			LeaseTTL: leaseEnd, Export: n.exportState, Import: n.importState, Applied: n.history.Applied,
		})
	})
	wg.Wait()
	if n.logs != nil {
		n.onClose(func() error { return within.Limit(ctx, 10*time.Second, n.logs.Stop) })
	}
	if n.consensus != nil {
		n.onClose(n.consensus.Close)
		client := *n.peers.Client
		client.HTTP1 = n.peers.Port.Forwarder
		n.calls = &peering.Cluster{State: n.consensus, Client: &client} // openHTTP sets Here
		n.peers.SetMembership(&peers.Membership{ClusterID: n.consensus.ClusterID(), AddressOf: n.addressOf, IsMember: n.isMember, Redeem: n.redeem})
	}
	if err := errors.Join(logsErr, stateErr); err != nil || join != nil {
		return err
	}
	if len(n.consensus.Members()) == 1 {
		if err := n.peers.CheckAlone(ctx, n.consensus.ClusterID()); err != nil {
			return err
		}
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var seeking sync.WaitGroup
	seeking.Go(func() { n.seek(run) })
	n.onClose(func() error { cancel(); seeking.Wait(); return nil })
	return nil
}

func (n *Node) addressOf(id string) (string, bool) {
	if node, ok := n.consensus.View().Node(id); ok && node.PeerAddress != "" {
		return node.PeerAddress, true
	}
	return "", false
}

// authorize checks a forwarded command on the leader. A node acts for itself, or for a valid admin
// token.
func (n *Node) authorize(a consensus.Actor, _ *state.Command) error {
	if a.Node != "" {
		return nil // consensus has checked that it is the one that forwards
	}
	t, ok := n.consensus.View().Token(a.TokenID)
	switch {
	case !ok || !t.ExpiresAt.IsZero() && !n.now().Before(t.ExpiresAt):
		return api.Errorf(api.CodeUnauthenticated, "the token was revoked, or has expired")
	case t.Role != api.RoleAdmin:
		return api.Errorf(api.CodeForbidden, "the token may not change anything")
	}
	return nil
}

func (n *Node) openRouter(_ context.Context, opts Config) error {
	r, err := route.New(route.Config{
		Domain: n.cfg.Domain, Default: n.cfg.Routing.Default,
		Subdomain: n.cfg.Routing.Subdomain, Path: n.cfg.Routing.Path, Now: opts.Now, Self: n.consensus.ID(),
		Names: n.ownHosts(),
	})
	if err != nil {
		return fmt.Errorf("open routing table: %w", err)
	}
	n.router = r
	return nil
}

func (n *Node) openAgent(ctx context.Context, opts Config) error {
	n.lease = newLease(n.consensus, n.calls, n.log)
	if err := n.openFence(opts); err != nil {
		return err
	}
	n.readiness = health.NewReadiness(health.Config{Logger: n.log})
	n.onClose(n.readiness.Close)
	a, err := agent.New(agent.Config{
		NodeID: n.consensus.ID(), DataDir: n.cfg.DataDir,
		RunDir: n.path("run"), SocketDir: n.path("sock"),
		Drivers: opts.Drivers, Limits: n.able.Limits, Hidden: n.hiddenPaths(), Specs: n.specs(), Gate: gate{n.router, opts.Uncounted, opts.Streams}, Output: n.logs,
		Readiness: n.readiness, Checker: checks{health.NewChecker(health.CheckerConfig{Domain: n.cfg.Domain}), n.router}, Reporter: n.consensus,
		Data: n.dataSources(), Networks: n.networks,
		Storage: n.storage, Hindrance: n.hindrance, CheckMissing: n.replicas.CheckMissing, LastFailover: func(ref api.Ref) string { return n.consensus.View().LastFailover(ref) },
		Bundles: n.bundles, Snapshots: n.storage, AwaitReplica: n.replicas.Await, Record: n.record, ActorOf: actorName, StartPhase: n.observers.startPhase,
		MaxStarts: n.cfg.MaxConcurrentStarts, Now: opts.Now, Logger: n.log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.agent, n.lease.fences = a, a.Fences
	n.onClose(func() error { return within.Limit(ctx, 30*time.Second, a.Close) })
	n.pump = newPump(n.consensus, n.router, a.Changed)
	n.openUsage()
	return nil
}

// hiddenPaths returns the paths that programs must not see: the data directory and files with secrets.
func (n *Node) hiddenPaths() []string {
	out := slices.Concat([]string{n.cfg.DataDir}, n.cfg.Backup.SecretFiles(), n.cfg.TLSSecretFiles(), n.cfg.AlertSecretFiles(), n.cfg.RegistrySecretFiles())
	for _, f := range []string{n.cfg.File, n.cfg.Cluster.SecretFile, n.cfg.Cluster.TokenFile} {
		if f != "" {
			out = append(out, f)
		}
	}
	return out
}

// openFence takes over from the previous process's guard.
func (n *Node) openFence(opts Config) (err error) {
	if opts.Guard == "" {
		return nil
	}
	n.lease.fence, err = fence.Open(fence.Config{
		Path: n.path("lease"), LogPath: n.path("guard.log"), BootID: proc.BootID(), Logger: n.log,
		Program: opts.Guard, Args: []string{n.path("run")},
	})
	if err != nil {
		return err
	}
	n.onClose(n.lease.close)
	return n.lease.resumeGuard(n.path("run"))
}

func (n *Node) openHTTP(_ context.Context, opts Config) (err error) {
	here := replicated{local{Agent: n.agent, node: n.consensus, storage: n.storage, assigned: n.specs().Assigned, now: n.now}, n.replicas}
	all := anywhere{calls: n.calls, node: n.consensus, agent: n.agent}
	c := cluster{Node: n.consensus, able: n.able, keys: n.peers.Keyring, ports: n.ownPorts()}
	provider, err := n.openProvider(opts.Version)
	if err != nil {
		return err
	}
	n.provider = provider
	if err := n.registry.Register(originalMetrics{n}); err != nil {
		return err
	}
	trusted := n.cfg.TrustedNetworks()
	metrics := n.openMetrics()
	n.api, err = httpapi.New(httpapi.Config{ //nolint:contextcheck // each request has its own
		NodeID: n.consensus.ID(), Version: opts.Version, Cluster: c, Backups: n.backups, Certificates: n.certificates,
		Runtime: all, Storage: withAges{all, n.backups, n.now}, History: allHistory{n}, Move: n.mover.move, DiffData: all.diffData, Bundles: n.bundles, Logs: allLogs{n.calls},
		Registry: n.registry, MetricsPublic: n.cfg.MetricsPublic, Metrics: metrics, Upgrade: opts.Upgrade, Logger: n.log, Now: opts.Now,
		Members: admin{n}, Consistent: n.consistentView, Stale: n.consensus.Stale, AsCaller: n.asCaller, Routed: n.awaitRouting, Sessions: n.sessions(),
		Serves: n.router.Knows, TLS: n.tlsStatus, CA: n.peers.Keyring.PEM, Provider: provider, TrustedProxies: trusted,
		Exec: n.calls.Exec, Jobs: allRuns{n.consensus, n.calls}, Activity: n.activity, Domain: n.cfg.Domain, FromPerson: fromPerson, Mask: n.mask,
		Seeing: httpapi.Seeing{Usage: n.clusterUsage, Alerts: n.alerts.Alerts}, Receivers: n.alerts, Series: n.usage.cluster.Series,
		ImageRegistries: n.imageRegistries(),
	})
	if err != nil {
		return err
	}
	n.onClose(func() error { n.api.Close(); return nil })
	ask := requests{node: n.consensus, router: n.router, pump: n.pump, agent: n.agent}
	n.proxy, err = proxy.New(proxy.Config{
		Router: n.router, Waker: ask, Creator: ask, Observer: n.observers.hook,
		Local: n.api, Logger: n.log, Registerer: n.registry, Now: opts.Now, Peers: n.peers.Port,
		TrustedProxies: trusted, Streams: opts.Streams,
	})
	if err != nil {
		return err
	}
	n.shutdowns = leader.NewShutdowns(n.majorityWithout, n.now)
	n.calls.Here = peering.Config{
		History: allHistory{n}, Rollouts: rolloutTarget{n}, Backups: n.backups, Replicas: n.replicas, Certificates: n.certificates, Tickets: n.api,
		Node: member{n, n.consensus}, Runtime: here, Storage: here, Moves: n.mover, Lister: here, Logs: n.logs, Founder: n.peers.Founding, Provider: provider, Metrics: metrics.Exporter,
		Proxy: http.HandlerFunc(n.proxy.ServePeer), Logger: n.log, Commands: here, Runs: n.runner, Meter: meter{n}, Store: n.bundles,
		Usage: n.usage.meter, Ports: servicePorts{n},
	}
	n.peers.Port.SetHandler(peering.Handler(n.calls.Here))
	return nil
}

// openGossip starts to gossip with the nodes that the state knows.
func (n *Node) openGossip(ctx context.Context, opts Config) error {
	self := n.describe(opts)
	return n.peers.OpenGossip(ctx, n.consensus.ClusterID(), gossip.Meta{
		Name: self.Name, PeerAddr: self.PeerAddress, HTTPAddr: self.HTTPAddress, Version: self.Version, Zone: self.Zone,
	})
}

// gossipAddresses returns the gossip addresses of the other nodes.
func (n *Node) gossipAddresses() (out []string) {
	for other := range n.consensus.View().Nodes() {
		if other.ID != n.consensus.ID() && other.GossipAddress != "" && other.Status != api.NodeLeft {
			out = append(out, other.GossipAddress)
		}
	}
	return out
}

// Close stops the node's parts in reverse order. The programs keep running.
func (n *Node) Close() error {
	n.tcp.close()
	if n.proxy != nil {
		n.proxy.Close()
	}
	if n.router != nil && n.consensus != nil {
		for in := range n.consensus.View().Instances("") {
			n.router.Down(in.Ref()) // frees the connections that are kept to its program
		}
	}
	err := n.Release()
	if n.last != nil {
		err = errors.Join(err, n.last())
	}
	if n.networks != nil {
		n.networks.Close()
	}
	n.closeObservers()
	return err
}

// Release is Close, except that proxied requests and upgraded connections continue. That includes
// those from and to other nodes.
func (n *Node) Release() error {
	var errs []error
	for i := len(n.undo) - 1; i >= 0; i-- {
		errs = append(errs, n.undo[i]())
	}
	n.undo = nil
	n.saving.Wait()
	return errors.Join(errs...)
}
