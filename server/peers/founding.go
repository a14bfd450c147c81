package peers

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/peering"
)

// founding lets servers that start together choose one founder. Each server promises one candidate, on
// disk. The candidate with all promises founds the cluster, and the others join it.
type founding struct {
	port   *transport.Transport // knows where servers were met
	knows  func(node string) bool
	mu     sync.Mutex
	status peering.Status
	path   string // of the promise
}

func newFounding(id consensus.Identity, expect int, name, version, path string) *founding {
	f := &founding{path: path, status: peering.Status{
		NodeID: id.ID, Name: name, ClusterID: id.ClusterID, Expect: expect, Version: version, Run: rand.Text(),
	}}
	if b, err := os.ReadFile(path); err == nil { //nolint:gosec // in the node's own directory
		_ = json.Unmarshal(b, &f.status.Promised) // an unreadable promise was never acknowledged
	}
	return f
}

// Status implements peering.Founder.
func (f *founding) Status() peering.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.status
	s.Met = f.port.Meetings()
	return s
}

// runID distinguishes this process from one that runs on a copy of its data.
func (f *founding) runID() string { return f.status.Run } // never changes

// Met implements peering.Founder. It ignores strangers, who could fill the memory.
func (f *founding) Met(node, address string) {
	if f.knows(node) {
		f.port.Told(node, address)
	}
}

// setCluster records the cluster that the server has joined.
func (f *founding) setCluster(clusterID string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.ClusterID = clusterID
}

// Promise implements peering.Founder.
func (f *founding) Promise(req peering.PromiseRequest) (peering.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.status.ClusterID != "":
		return f.status, nil // the candidate sees that there is a cluster to join
	case req.Expect != f.status.Expect:
		return f.status, api.Errorf(api.CodeConflict, "promise to let %s found the cluster: it expects %d servers, this one %d",
			req.Candidate, req.Expect, f.status.Expect)
	case f.status.Promised == req.Candidate:
		return f.status, nil
	case f.status.Promised != "":
		return f.status, api.Errorf(api.CodeConflict, "promise to let %s found the cluster: server %s has the promise of this one; "+
			"if it is gone for good, stop this server and remove %s", req.Candidate, f.status.Promised, f.path)
	}
	if _, err := uuid.Parse(req.Candidate); err != nil {
		return f.status, api.Errorf(api.CodeInvalid, "promise: candidate %q is no node id", req.Candidate)
	}
	return f.status, f.storePromise(req.Candidate)
}

// storePromise stores the promise before it is given. The caller holds the lock.
func (f *founding) storePromise(candidate string) error {
	b, err := json.Marshal(candidate)
	if err == nil {
		err = durable.WriteFile(f.path, b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("store promise: %w", err)
	}
	f.status.Promised = candidate
	return nil
}

const foundingPause = 500 * time.Millisecond

// prospect is the result of a search for a cluster.
type prospect struct {
	clusterID string // to join
	found     bool   // no server has a cluster, and this one founds it
}

// findCluster asks the addresses until one has a cluster, or until this server is the founder.
func (p *Peers) findCluster(ctx context.Context, addresses []string) (prospect, error) {
	said := ""
	for {
		out, why := p.findClusterOnce(ctx, addresses)
		switch {
		case out != (prospect{}):
			return out, nil
		case errors.Is(why, ErrIsCopy):
			return out, fmt.Errorf("join cluster: %w", why)
		}
		if why.Error() != said {
			said = why.Error()
			level, advice := p.advise(why)
			p.log.Log(ctx, level, "waiting to join a cluster"+advice, "servers", addresses, "reason", said)
		}
		if !within.Pause(ctx, foundingPause) {
			return prospect{}, fmt.Errorf("join cluster: %s: %w", said, context.Cause(ctx))
		}
	}
}

// advise returns a warning and its cure if waiting can't help. The server keeps the secret of its
// first start, so another secret file alone changes nothing.
func (p *Peers) advise(why error) (slog.Level, string) {
	if !errors.Is(why, transport.ErrCertificate) {
		return slog.LevelInfo, ""
	}
	return slog.LevelWarn, " that does not accept this server's secret: if the address is right and both clocks are, stop this server, " +
		"remove " + config.SecretPath(p.cfg.DataDir) + " and start it with the secret of that cluster, or with a join token"
}

// findClusterOnce asks each address once. Its error says why the server has to wait.
func (p *Peers) findClusterOnce(ctx context.Context, addresses []string) (prospect, error) {
	peersSeen := map[string]string{} // node id → address, of those without a cluster
	why := errors.New("none of them answers")
	for _, a := range addresses {
		ask, cancel := context.WithTimeout(ctx, 2*time.Second)
		s, err := peering.GetStatus.Send(ask, p.Port.At(a), peering.OwnAddress(p.PeerAddress()))
		cancel()
		switch {
		case err != nil:
			why = fmt.Errorf("%s: %w", a, err)
		case p.IsCopy(s):
			return prospect{}, p.CopyError(a)
		case s.NodeID == p.identity.ID:
		case s.ClusterID != "":
			return prospect{clusterID: s.ClusterID}, nil
		default:
			peersSeen[s.NodeID] = a
			why = errors.New(a + " is of no cluster itself")
		}
	}
	expect := p.cfg.Cluster.BootstrapExpect
	if expect == 0 {
		return prospect{}, why
	}
	if n := len(peersSeen) + 1; n < expect {
		return prospect{}, fmt.Errorf("%d of %d servers are here", n, expect)
	}
	return p.canvass(ctx, peersSeen)
}

// canvass asks for the promise of all, if this is the server with the lowest id.
func (p *Peers) canvass(ctx context.Context, seen map[string]string) (prospect, error) {
	self := p.identity.ID
	for id := range seen {
		if id < self {
			return prospect{}, errors.New("server " + id + " is to found the cluster")
		}
	}
	req := peering.PromiseRequest{Candidate: self, Expect: p.cfg.Cluster.BootstrapExpect}
	if _, err := p.Founding.Promise(req); err != nil {
		return prospect{}, err
	}
	for _, a := range seen {
		ask, cancel := context.WithTimeout(ctx, 2*time.Second)
		s, err := peering.Promise.Send(ask, p.Port.At(a), req)
		cancel()
		if err != nil {
			return prospect{}, err
		}
		if s.ClusterID != "" {
			return prospect{clusterID: s.ClusterID}, nil
		}
	}
	return prospect{found: true}, nil
}

// Join tells consensus how to join. It returns nil for a founder and for a member.
func (p *Peers) Join(ctx context.Context) (*consensus.Join, error) {
	if p.identity.Member {
		return nil, nil
	}
	addresses := p.cfg.Cluster.Join
	if p.cfg.Cluster.TokenFile != "" && len(addresses) == 0 {
		token, err := readJoinToken(p.cfg)
		if err != nil {
			return nil, err
		}
		addresses = token.Addresses
	}
	if len(addresses) == 0 {
		return nil, nil
	}
	clusterID := p.identity.ClusterID
	if clusterID == "" {
		to, err := p.findCluster(ctx, addresses)
		if err != nil || to.found {
			return nil, err
		}
		clusterID = to.clusterID
	}
	return &consensus.Join{ClusterID: clusterID, Ask: func(ctx context.Context, self api.Node) error {
		return p.askToJoin(ctx, addresses, clusterID, self)
	}}, nil
}

// askToJoin asks one address after the other to make this server a member.
func (p *Peers) askToJoin(ctx context.Context, addresses []string, clusterID string, self api.Node) error {
	var errs []error
	for _, a := range addresses {
		answer, err := peering.Join.Send(ctx, p.Port.At(a), peering.JoinRequest{Node: self, ClusterID: clusterID, Run: p.Founding.runID()})
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", a, err))
			switch api.CodeOf(err) {
			case api.CodeConflict, api.CodeInvalid, api.CodeForbidden:
				return errors.Join(consensus.ErrRefused, err)
			}
			continue
		}
		if answer.ClusterID != clusterID {
			return fmt.Errorf("%w: %s is of cluster %s, wanted %s", consensus.ErrRefused, a, answer.ClusterID, clusterID)
		}
		p.SetHints(answer.Nodes)
		return nil
	}
	return errors.Join(errs...)
}

// SetHints records the addresses of nodes that the state does not hold.
func (p *Peers) SetHints(nodes []api.Node) {
	known := make(map[string]string, len(nodes))
	for _, n := range nodes {
		known[n.ID] = n.PeerAddress
	}
	p.hints.Store(&known)
}
