package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/peering"
)

// askWait bounds the wait for a server's status.
const askWait = 2 * time.Second

// Answer is the status of the server at an address.
type Answer struct {
	Address string
	peering.Status
	Err error
}

// AskAll asks all addresses for their status at once, and gives this server's address. Both sides
// remember where they found each other.
func (p *Peers) AskAll(ctx context.Context, addresses []string) []Answer {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	out := make([]Answer, len(addresses))
	var asking sync.WaitGroup
	for i, a := range addresses {
		asking.Go(func() {
			s, err := peering.GetStatus.Send(ctx, p.Port.At(a), peering.OwnAddress(p.PeerAddress()))
			out[i] = Answer{a, s, err}
		})
	}
	asking.Wait()
	return out
}

// AskAround is AskAll, repeated for the addresses that the answers name.
func (p *Peers) AskAround(ctx context.Context, addresses []string) (out []Answer) {
	asked := []string{p.PeerAddress()}
	for len(addresses) > 0 {
		asked = append(asked, addresses...)
		answers := p.AskAll(ctx, addresses)
		out, addresses = append(out, answers...), nil
		for _, a := range answers {
			for _, other := range a.Met {
				if !slices.Contains(asked, other) && !slices.Contains(addresses, other) {
					addresses = append(addresses, other)
				}
			}
		}
	}
	return out
}

// Resolve returns the addresses with every host name replaced by all the addresses that it has now.
func Resolve(ctx context.Context, addresses []string) (out []string) {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	for _, a := range addresses {
		host, port, err := net.SplitHostPort(a)
		if err != nil {
			continue
		}
		ips := []string{host}
		if net.ParseIP(host) == nil {
			if ips, err = net.DefaultResolver.LookupHost(ctx, host); err != nil {
				continue
			}
		}
		for _, ip := range ips {
			if a := net.JoinHostPort(ip, port); !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// IsCopy reports whether another process has this server's identity.
func (p *Peers) IsCopy(s peering.Status) bool {
	return s.NodeID == p.identity.ID && s.Run != p.Founding.runID()
}

// ErrIsCopy is wrapped by [Peers.CopyError].
var ErrIsCopy = errors.New("another server has the identity of this one")

// CopyError says what to do about a server with this one's identity.
func (p *Peers) CopyError(address string) error {
	return fmt.Errorf("%w: that at %s: one data directory is a copy of the other, or both come from a machine image on which ten has run: %s",
		ErrIsCopy, address, p.startAnew())
}

// startAnew tells the operator how to give this server a new identity.
func (p *Peers) startAnew() string {
	return "to make this server a new one, stop it and remove raft, node.json and secret in " + config.Internal(p.cfg.DataDir)
}

// CheckAlone returns an error if this server, the only member of cluster own, was told to join another
// cluster. It would otherwise ignore that silently.
func (p *Peers) CheckAlone(ctx context.Context, own string) error {
	join := slices.Clone(p.cfg.Cluster.Join)
	var ca string // of the cluster that a token is for
	if p.cfg.Cluster.TokenFile != "" {
		if token, err := readJoinToken(p.cfg); err == nil { // the file may be gone after the first start
			join = append(join, token.Addresses...)
			ca = token.CA
		}
	}
	for _, a := range p.AskAll(ctx, Resolve(ctx, join)) {
		foreign := a.Err == nil && a.ClusterID != "" && a.ClusterID != own
		switch {
		case a.Err == nil && p.IsCopy(a.Status):
			return p.CopyError(a.Address)
		case foreign:
			return fmt.Errorf("join cluster: this server belongs to cluster %s, %s to %s: don't tell it to join; or, %s",
				own, a.Address, a.ClusterID, p.startAnew())
		case errors.Is(a.Err, transport.ErrCertificate) && ca != "" && transport.IsOf(ctx, a.Address, ca) == nil:
			return fmt.Errorf("join cluster: this server belongs to cluster %s, its join token is for that of %s: don't tell it to join; or, %s",
				own, a.Address, p.startAnew())
		}
	}
	return nil
}
