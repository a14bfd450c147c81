package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
	"github.com/tenement-fleet/tenement/server/dashboard"
)

// View is the cluster's state at one index. It doesn't change, and what it returns is
// shared and must not be changed.
type View interface {
	Index() uint64
	// Changed is closed by the first change after this view.
	Changed() <-chan struct{}
	Service(name string) (*api.Service, bool)
	Services() iter.Seq[*api.Service]
	Instance(ref api.Ref) (*api.Instance, bool)
	Instances(service string) iter.Seq[*api.Instance] // "" = all
	// Retired yields the instances that are gone but for the routes that still lead to them.
	Retired() iter.Seq[*api.Instance]
	Fleet(ref api.Ref) (*api.Fleet, bool)
	Fleets(service string) iter.Seq[*api.Fleet] // "" = all
	Route(name string) (*api.Route, bool)
	Routes() iter.Seq[*api.Route]
	Node(id string) (*api.Node, bool)
	Nodes() iter.Seq[*api.Node]
	JoinToken(id string) (*api.JoinToken, bool)
	JoinTokens() iter.Seq[*api.JoinToken]
	Token(id string) (*api.Token, bool)
	Tokens() iter.Seq[*api.Token]
}

// Cluster is the replicated state: local reads, and writes that return once they are
// committed and applied here. Their errors are *api.Error or api.FieldErrors.
type Cluster interface {
	View() View
	// Events returns the changes after an index, and a channel closed by the next one;
	// ok is false when the index is too old for that.
	Events(after uint64) (events []api.Event, changed <-chan struct{}, ok bool)

	PutService(ctx context.Context, s *api.Service, ifMatch *uint64) (*api.Service, error)
	DeleteService(ctx context.Context, name string, ifMatch *uint64) (uint64, error)
	PutInstance(ctx context.Context, i *api.Instance, ifMatch *uint64) (*api.Instance, error)
	// DeleteInstance and DeleteFleet retire what a stored route leads to, unless it is to end now.
	DeleteInstance(ctx context.Context, ref api.Ref, ifMatch *uint64, now bool) (uint64, error)
	PutFleet(ctx context.Context, f *api.Fleet, ifMatch *uint64) (*api.Fleet, error)
	DeleteFleet(ctx context.Context, ref api.Ref, ifMatch *uint64, now bool) (uint64, error)
	PutRoute(ctx context.Context, r *api.Route, ifMatch *uint64) (*api.Route, error)
	DeleteRoute(ctx context.Context, name string, ifMatch *uint64) (uint64, error)
	// ChangeRoutes returns the routes that are put, as they are stored.
	ChangeRoutes(ctx context.Context, r api.RoutesRequest) ([]*api.Route, error)
	PutToken(ctx context.Context, t *api.Token, ifMatch *uint64) (*api.Token, error)
	DeleteToken(ctx context.Context, id string) (uint64, error)
}

// Runtime is the instances, on whatever node they are.
type Runtime interface {
	Instances
	// Observed is the freshest knowledge of an instance on this node.
	Observed(ref api.Ref) (api.Observed, bool)
}

// Instances is the part of Runtime that runs on an instance's node.
type Instances interface {
	// Wake returns once the instance accepts connections.
	Wake(ctx context.Context, ref api.Ref) error
	// Sleep returns once the instance has no process, whatever is desired.
	Sleep(ctx context.Context, ref api.Ref) error
	// Restart stops the instance, starts it and returns once it accepts connections.
	Restart(ctx context.Context, ref api.Ref) error
	// StorageUsage measures the instance's data directory.
	StorageUsage(ctx context.Context, ref api.Ref) (api.Storage, error)
}

// Storage is what instances keep on disk, on whatever node; and what nobody owns there.
type Storage interface {
	Disk
	// AdoptData returns once the instance has the data of a leftover.
	AdoptData(ctx context.Context, ref api.Ref, from api.DataAdoption) error
}

// Disk is the part of Storage that each node does for its own disk.
type Disk interface {
	// Usages measures the data directories of all instances.
	Usages(ctx context.Context) ([]api.Storage, error)
	Leftovers(ctx context.Context) ([]api.Leftover, error)
	// RemoveLeftovers returns what it has removed.
	RemoveLeftovers(ctx context.Context, l []api.Leftover) ([]api.Leftover, error)
	Snapshots(ctx context.Context, ref api.Ref) ([]api.DataSnapshot, error)
	CreateSnapshot(ctx context.Context, ref api.Ref, name string) (api.DataSnapshot, error)
	RestoreData(ctx context.Context, ref api.Ref, name string) error
	RemoveSnapshot(ctx context.Context, ref api.Ref, name string) error
	// RemoveData removes all that there is of an instance that was removed, and returns it.
	RemoveData(ctx context.Context, ref api.Ref) ([]api.Leftover, error)
}

// Logs is what the instances printed.
type Logs interface {
	// Query returns the newest entries that match, oldest first.
	Query(ctx context.Context, q api.LogQuery) ([]api.LogEntry, error)
	// Follow yields entries after q.After, or from now on, until ctx ends.
	Follow(ctx context.Context, q api.LogQuery) iter.Seq2[api.LogEntry, error]
}

// Config is what a [Server] is made of. NodeID, Cluster, Runtime, Storage, Logs, Registry, Logger
// and Now are required.
type Config struct {
	NodeID  string
	Version string
	Cluster Cluster
	Runtime Runtime
	Storage Storage
	Bundles Bundles
	Backups Backups
	Logs    Logs
	History History
	Members Members
	// Consistent returns a view that holds everything that was acknowledged by any node
	// before the call.
	Consistent func(ctx context.Context) (View, error)
	// Stale reports whether the node has lost the leader, and since when it has heard of no
	// change, zero if that is not known: what it reads may be old, and it can't write.
	Stale func() (asOf time.Time, stale bool)
	// DiffData compares an instance's present data with a directory of a node.
	DiffData func(ctx context.Context, in *api.Instance, node, path string) ([]api.DataDifference, error)
	// Mask returns what hides the secrets of an instance and its service in a line of output. Nil: there are none.
	Mask func(api.Ref) func(line string) string
	// AsCaller makes the writes of a context those of who sent the request. Default: [auth.WithPrincipal].
	AsCaller func(context.Context, auth.Principal) context.Context
	// Routed returns once this node routes requests by the state at an index, or soon after that
	// should have been so.
	Routed func(ctx context.Context, index uint64)

	Registry *prometheus.Registry
	// MetricsPublic opens /metrics to callers without a token.
	MetricsPublic bool
	// Metrics is what admins get in /metrics beside the Registry.
	Metrics ProgramMetrics
	// TrustedProxies are the networks of proxies whose X-Forwarded-For is believed: without it
	// all clients of a proxy would share the limit on failed logins.
	TrustedProxies []netip.Prefix
	// Ready says why the node doesn't serve yet, or nil.
	Ready func() error
	// Upgrade hands the listeners to a new process.
	Upgrade func(context.Context, api.UpgradeRequest) (api.UpgradeResult, error)
	// Serves reports whether a host belongs to anything that there is.
	Serves       func(host string) bool
	Certificates Certificates
	Receivers    Receivers

	ImageRegistries ImageRegistries
	// TLS tells about the node's certificates.
	TLS func() api.TLSStatus
	// CA returns the certificates of the cluster's CA, as PEM.
	CA func() []byte
	// Provider is the Terraform provider that this server hands out.
	Provider Provider
	// Move returns once an instance has arrived on the node with that id; "" is the best other node.
	Move func(ctx context.Context, ref api.Ref, to string) error
	// Exec runs a command on whatever node has the instance.
	Exec api.ExecFunc
	// Jobs runs jobs and commands, and knows what became of them.
	Jobs Jobs
	// Activity asks all nodes about their instances with an id; "" is all.
	Activity func(ctx context.Context, id string) []Activity
	Seeing   Seeing
	// Series asks all nodes about the last hours. The node of the query is an id.
	Series func(ctx context.Context, q api.SeriesQuery) api.Series
	// Domain ends the programs' host names.
	Domain string
	// FromPerson reports whether a request over loopback comes from no instance.
	FromPerson func(*http.Request) bool
	Sessions   Sessions

	Logger *slog.Logger
	Now    func() time.Time
	Rand   io.Reader // of tokens; default crypto/rand
	// MaxStreams bounds the event and log streams and blocking queries open at once; default 1024.
	MaxStreams int
}

func (c *Config) setDefaults() {
	c.setStandIns()
	if c.Rand == nil {
		c.Rand = rand.Reader
	}
	if c.MaxStreams == 0 {
		c.MaxStreams = 1024
	}
}

func (c *Config) validate() error {
	if c.NodeID == "" || c.Cluster == nil || c.Runtime == nil || c.Storage == nil || c.Logs == nil ||
		c.Registry == nil || c.Logger == nil || c.Now == nil {
		return errors.New("new HTTP API: NodeID, Cluster, Runtime, Storage, Logs, Registry, Logger and Now are required")
	}
	return nil
}

// Server answers the HTTP API.
type Server struct {
	cfg     Config
	auth    *auth.Authenticator
	echo    *echo.Echo
	rows    []endpoint
	openapi []byte
	metrics http.Handler
	seen    *apiMetrics
	refused *rate.Limiter // of the audit log
	started time.Time

	unplaced unplaced
	health   healthCache
	assets   dashboard.Assets
	live     *live
	measures seats // of storage, for tenants

	streams seats           // event and log streams and blocking queries
	queries seats           // of logs, until their answers are taken
	closing context.Context // ends when Close is called
	close   context.CancelFunc
}

// New returns a Server; its metrics are registered with cfg.Registry.
func New(cfg Config) (*Server, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.setDefaults()
	s := &Server{cfg: cfg, started: cfg.Now(), rows: table(cfg.MetricsPublic), refused: rate.NewLimiter(refusedRate, refusedBurst)}
	s.streams = seats{what: "open streams and blocking queries", most: cfg.MaxStreams, tenant: max(cfg.MaxStreams/8, 1), admin: cfg.MaxStreams}
	s.queries = seats{what: "queries of logs", most: queriesAtOnce, tenant: queriesAtOnce / 4, admin: queriesAtOnce / 2}
	s.measures = seats{what: "measurements of storage", most: measuresAtOnce, tenant: measuresAtOnce / 4}
	s.live = newLive(s)
	s.closing, s.close = context.WithCancel(context.Background())
	var err error
	if s.auth, err = auth.New(cfg.authConfig()); err != nil {
		return nil, err
	}
	if s.openapi, err = openAPI(s.rows); err != nil {
		return nil, err
	}
	if s.seen, err = newAPIMetrics(cfg.Registry); err != nil {
		return nil, err
	}
	if err = cfg.Registry.Register(s.unwell()); err != nil {
		return nil, err
	}
	s.metrics = promhttp.HandlerFor(cfg.Registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
	s.echo = s.router()
	return s, nil
}

// caller returns what tells where a request came from.
func (c *Config) caller() echo.IPExtractor {
	if len(c.TrustedProxies) == 0 {
		return echo.ExtractIPDirect()
	}
	trust := []echo.TrustOption{echo.TrustLoopback(false), echo.TrustLinkLocal(false), echo.TrustPrivateNet(false)}
	for _, p := range c.TrustedProxies {
		trust = append(trust, echo.TrustIPRange(&net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}))
	}
	return echo.ExtractIPFromXFFHeader(trust...)
}

// ServeHTTP implements http.Handler. Served on the admin socket it wants an http.Server
// whose ConnContext is [auth.ConnContext].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.echo.ServeHTTP(w, r) }

// Close ends the streams and blocking queries that are open, so that their servers can
// shut down; their clients come back to whoever serves next. Later requests are answered
// still, but no longer wait.
func (s *Server) Close() { s.close() }
