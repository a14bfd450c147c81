package peers

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/gossip"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/peering"
)

// drainPeers bounds the wait for other nodes' requests when the port closes.
const drainPeers = 2 * time.Second

// Peers holds a server's identity, keyring and peer port. It exists before the server is a member.
type Peers struct {
	cfg      *config.Config
	log      *slog.Logger
	now      func() time.Time
	registry prometheus.Registerer
	identity consensus.Identity
	Keyring  *secret.Keyring
	Port     *transport.Transport
	Client   *peering.Client
	Writes   *peering.Client // for writes on their way to the leader
	Founding *founding
	Host     string // where others reach this machine
	gossips  string // port of gossip
	Gossip   atomic.Pointer[gossip.Pool]
	hints    atomic.Pointer[map[string]string] // peer addresses from the answer to our join

	cluster atomic.Pointer[Membership] // nil until there is one
}

// Membership is what a server knows once it belongs to a cluster.
type Membership struct {
	ClusterID string
	// AddressOf finds a node's peer port in the replicated state.
	AddressOf func(node string) (string, bool)
	// IsMember reports whether Raft knows a node.
	IsMember func(node string) bool
	// Redeem accepts the ticket of a join token.
	Redeem func(ctx context.Context, id string, hash [32]byte) error
}

// SetMembership records the cluster that this server belongs to.
func (p *Peers) SetMembership(m *Membership) {
	p.Founding.setCluster(m.ClusterID)
	p.cluster.Store(m)
}

// Config configures [Open].
type Config struct {
	*config.Config
	Version    string
	Logger     *slog.Logger
	Now        func() time.Time
	Registerer prometheus.Registerer
}

// Open opens the peer port. Only the calls for founding are answered until a node is open.
func Open(ctx context.Context, cfg Config) (*Peers, error) {
	p := &Peers{cfg: cfg.Config, log: cfg.Logger, now: cfg.Now, registry: cfg.Registerer}
	var err error
	if p.identity, err = consensus.Identify(config.Internal(cfg.DataDir)); err != nil {
		return nil, err
	}
	if p.Keyring, err = openKeyring(ctx, cfg.Config, config.SecretPath(cfg.DataDir), cfg.Logger); err != nil {
		return nil, err
	}
	if p.Host, err = advertised(cfg.Config); err != nil {
		return nil, err
	}
	ln, err := p.listen(ctx, "peer", cfg.Cluster.PeerPort, cfg.Cluster.FixedPeerPort)
	if err != nil {
		return nil, err
	}
	if p.gossips, err = p.gossipPort(ctx); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	p.Founding = newFounding(p.identity, cfg.Cluster.BootstrapExpect, NodeName(cfg.Config), cfg.Version, config.Internal(cfg.DataDir, "promise.json"))
	p.Port, err = transport.New(transport.Config{
		Listener: ln, Advertise: net.JoinHostPort(p.Host, port), NodeID: p.identity.ID, Keyring: p.Keyring, NoLane: !cfg.FastLane,
		Handler:     peering.FoundingHandler(p.Founding, http.HandlerFunc(notYet)),
		JoinHandler: transport.JoinHandler(p.Keyring, p.redeem),
		Allow:       p.allow, AddressesOf: p.addresses, Logger: cfg.Logger, Now: cfg.Now, Registerer: cfg.Registerer,
	})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	p.Founding.port, p.Founding.knows = p.Port, p.knows
	p.Client = &peering.Client{To: p.Port.Client, Probe: p.Port.Prober}
	p.Writes = &peering.Client{To: p.Port.Forwarder}
	return p, nil
}

// allow refuses the nodes that a recovery has left out. They could otherwise form a majority and
// restore their old state here.
func (p *Peers) allow(node string) error {
	if !slices.Contains(p.identity.Gone, node) {
		return nil
	}
	cluster := p.cluster.Load()
	switch {
	case cluster == nil:
		return api.Errorf(api.CodeUnavailable, "this server is not ready")
	case cluster.IsMember(node): // the recovery was taken back
		return nil
	}
	return api.Errorf(api.CodeForbidden, "the cluster was recovered without node %s: it can only join as a new one", node)
}

// redeem accepts the ticket of a join token, once this server belongs to a cluster.
func (p *Peers) redeem(ctx context.Context, id string, hash [32]byte) error {
	if cluster := p.cluster.Load(); cluster != nil {
		return cluster.Redeem(ctx, id, hash)
	}
	return api.Errorf(api.CodeUnavailable, "redeem join token: this server is not ready")
}

// notYet answers while no node is open. A visitor's request is not lost: the node that passed it on
// holds it and asks again.
func notYet(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get(proxy.HeaderInstance) != "" {
		proxy.NotHere(w)
		return
	}
	peering.WriteError(w, &api.Error{
		Code: api.CodeUnavailable, Message: "this server is not ready: it is joining a cluster, or starting", RetryAfter: api.Seconds(1),
	})
}

// addresses returns the possible peer addresses of a node. Gossip learns a new one before the state.
func (p *Peers) addresses(node string) (out []string) {
	if g := p.Gossip.Load(); g != nil {
		if a, ok := g.AddressOf(node); ok {
			out = append(out, a)
		}
	}
	if cluster := p.cluster.Load(); cluster != nil {
		if a, ok := cluster.AddressOf(node); ok {
			out = append(out, a)
		}
	}
	if known := p.hints.Load(); known != nil && len(out) == 0 {
		out = append(out, (*known)[node])
	}
	return out
}

// knows reports whether a node belongs to the cluster. It reports true until the state is open.
func (p *Peers) knows(node string) bool {
	cluster := p.cluster.Load()
	if cluster == nil {
		return true
	}
	_, ok := cluster.AddressOf(node)
	return ok
}

// openKeyring returns the stored secret. A first start stores the configured secret, or a new one.
func openKeyring(ctx context.Context, cfg *config.Config, path string, log *slog.Logger) (*secret.Keyring, error) {
	kept, err := secret.Load(path)
	if err == nil {
		warnOtherSecret(ctx, cfg, kept, log)
		return kept, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	secrets, err := givenSecrets(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if len(secrets) == 0 {
		if len(cfg.Cluster.Join) > 0 {
			return nil, errors.New("join cluster: its secret is missing: copy it from a member ('ten secret') and name the file with --secret-file, or use a join token with --token-file")
		}
		s, err := secret.New(rand.Reader)
		if err != nil {
			return nil, err
		}
		secrets = []secret.Secret{s}
	}
	k, err := secret.NewKeyring(secrets...)
	if err != nil {
		return nil, err
	}
	return k, k.Save(path)
}

// givenSecrets returns the secrets from the configured file or join token, if there is one.
func givenSecrets(ctx context.Context, cfg *config.Config) ([]secret.Secret, error) {
	switch {
	case cfg.Cluster.SecretFile != "":
		text, err := os.ReadFile(cfg.Cluster.SecretFile)
		if err != nil {
			return nil, fmt.Errorf("read cluster secret: %w", err)
		}
		s, err := secret.Parse(typed.Text(text))
		if err != nil {
			return nil, fmt.Errorf("read cluster secret %s: %w", cfg.Cluster.SecretFile, err)
		}
		return []secret.Secret{s}, nil
	case cfg.Cluster.TokenFile != "":
		token, err := readJoinToken(cfg)
		if err != nil {
			return nil, err
		}
		secrets, err := transport.FetchSecrets(ctx, token)
		if err != nil {
			return nil, fmt.Errorf("join with token: %w", err)
		}
		return secrets, nil
	default:
		return nil, nil
	}
}

func readJoinToken(cfg *config.Config) (secret.JoinToken, error) {
	text, err := os.ReadFile(cfg.Cluster.TokenFile)
	if err != nil {
		return secret.JoinToken{}, fmt.Errorf("read join token: %w", err)
	}
	token, err := secret.ParseJoinToken(typed.Text(text))
	if err != nil {
		return secret.JoinToken{}, fmt.Errorf("read join token %s: %w", cfg.Cluster.TokenFile, err)
	}
	return token, nil
}

// warnOtherSecret tells an operator that a file has no effect any more.
func warnOtherSecret(ctx context.Context, cfg *config.Config, kept *secret.Keyring, log *slog.Logger) {
	if cfg.Cluster.SecretFile == "" {
		return
	}
	given, err := givenSecrets(ctx, cfg)
	if err != nil {
		log.Warn("the secret file has no effect: this server keeps its cluster's secret itself", "file", cfg.Cluster.SecretFile, "error", err)
		return
	}
	for _, s := range kept.Secrets() {
		if s.Equal(given[0]) {
			return
		}
	}
	log.Warn("the secret file holds another secret than this server's cluster has, and has no effect", "file", cfg.Cluster.SecretFile)
}

// advertised returns the host at which other servers reach this one.
func advertised(cfg *config.Config) (string, error) {
	if a := cmp.Or(cfg.Cluster.Advertise, cfg.Bind); a != "" {
		if ip := net.ParseIP(a); ip == nil || !ip.IsUnspecified() {
			return a, nil
		}
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("find own address: %w", err)
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String(), nil
		}
	}
	return "127.0.0.1", nil
}

// OpenGossip starts to gossip.
func (p *Peers) OpenGossip(ctx context.Context, clusterID string, meta gossip.Meta) error {
	ip, err := firstIP(ctx, p.Host)
	if err != nil {
		return err
	}
	port, err := strconv.Atoi(p.gossips)
	if err != nil {
		return fmt.Errorf("open gossip: %w", err)
	}
	cfg := gossip.Config{
		NodeID: p.identity.ID, ClusterID: clusterID, Bind: cmp.Or(bindIP(p.cfg.Bind), "0.0.0.0"), Port: port,
		Advertise: ip, Keys: p.Keyring.GossipKeys, KeysChanged: p.Keyring.Changed, Meta: meta,
		Logger: p.log, Now: p.now, Registerer: p.registry,
	}
	pool, err := gossip.Open(cfg) //nolint:contextcheck // takes none
	if err != nil && p.cfg.Cluster.GossipPort != 0 && p.cfg.Cluster.GossipPort != config.DefaultGossipPort {
		return fmt.Errorf("open gossip: %w", err)
	}
	if err != nil { // another process took the port after gossipPort
		p.log.Warn("the gossip port is taken, another one is used", "port", port, "error", err)
		cfg.Port = 0
		if pool, err = gossip.Open(cfg); err != nil { //nolint:contextcheck // takes none
			return fmt.Errorf("open gossip: %w", err)
		}
		_, p.gossips, _ = net.SplitHostPort(pool.Addr().String())
	}
	p.Gossip.Store(pool)
	return nil
}

// PeerAddress is where others reach this node's peer port.
func (p *Peers) PeerAddress() string {
	_, port, _ := net.SplitHostPort(p.Port.Addr().String())
	return net.JoinHostPort(p.Host, port)
}

// GossipAddress is where others gossip with this node.
func (p *Peers) GossipAddress() string { return net.JoinHostPort(p.Host, p.gossips) }

// JoinGossip joins the gossip of the known nodes. It tries again until one answers.
func (p *Peers) JoinGossip(ctx context.Context, nodes func() []string) {
	for {
		if known := nodes(); len(known) > 0 {
			if n, err := p.Gossip.Load().Join(ctx, known...); n > 0 || ctx.Err() != nil {
				return
			} else if err != nil {
				p.log.Warn("no node answers over gossip, trying again: is its gossip port open, and the address right? --advertise there gives another", "error", err)
			}
		}
		if !within.Pause(ctx, GossipRetry) {
			return
		}
	}
}

// GossipRetry is the pause after nobody has answered.
const GossipRetry = 5 * time.Second

func bindIP(bind string) string {
	if net.ParseIP(bind) != nil {
		return bind
	}
	return ""
}

func firstIP(ctx context.Context, host string) (string, error) {
	if net.ParseIP(host) != nil {
		return host, nil
	}
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil || len(ips) == 0 {
		return "", fmt.Errorf("find address of %s: %w", host, err)
	}
	return ips[0].IP.String(), nil
}

// Release frees the ports for a successor. Requests between nodes that are under way go on.
func (p *Peers) Release() (err error) {
	if g := p.Gossip.Load(); g != nil {
		err = g.Close()
	}
	p.Port.Retire()
	return err
}

// Close closes the remaining connections. Other nodes' requests get a moment to finish.
func (p *Peers) Close(ctx context.Context) error {
	err := within.Limit(ctx, drainPeers, p.Port.Shutdown)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// NodeName returns the name of this server: the one that is configured, or the host's.
func NodeName(cfg *config.Config) string {
	if cfg.Cluster.NodeName != "" {
		return cfg.Cluster.NodeName
	}
	name, err := os.Hostname()
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	if err != nil || !api.ValidName(name) {
		return "node"
	}
	return name
}
