package node

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/registry"
)

// ownFile is the running binary, even after its path has been replaced.
const ownFile = "/proc/self/exe"

// openProvider opens the registry that serves the Terraform provider.
func (n *Node) openProvider(version string) (*registry.Registry, error) {
	key := &signingKey{Node: n}
	return registry.New(registry.Config{
		Program: ownFile, Version: registry.Version(version), Dir: n.path("provider"),
		Given: filepath.Join(n.cfg.DataDir, "provider"), Key: key.get, Logger: n.log, Now: n.now,
		Others: shelves{n},
	})
}

// shareEvery is the time between two checks for other servers' packages.
const shareEvery = 10 * time.Minute

// shareProvider copies the other servers' packages of the provider. With a TLS port it also builds its
// own, so that the first download does not wait.
func (n *Node) shareProvider(ctx context.Context) {
	every := time.NewTicker(shareEvery)
	defer every.Stop()
	for {
		var err error
		if n.cfg.TLSPort != 0 {
			err = n.provider.Prepare(ctx)
		}
		if err = errors.Join(err, n.provider.Share(ctx)); err != nil && ctx.Err() == nil {
			n.log.Warn("not every package of the Terraform provider can be handed out", "error", err)
		}
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}

// shelves implements registry.Others: the packages on the other servers.
type shelves struct{ *Node }

// Stock implements registry.Others.
func (s shelves) Stock(ctx context.Context) map[string][]registry.Stocked {
	return peering.ProviderStock.Gather(ctx, s.calls, peering.Empty{})
}

// Fetch implements registry.Others.
func (s shelves) Fetch(ctx context.Context, server, file string, w io.Writer) error {
	return s.peers.Client.FetchProvider(ctx, server, file, w)
}

// sharesSince is the state version of the first servers that hand out others' packages.
const sharesSince = 5

// Fixed implements registry.Others.
func (s shelves) Fixed() []string {
	var out []string
	for n := range s.consensus.View().Nodes() {
		if n.StateVersion < sharesSince && n.Reachable() {
			out = append(out, registry.Version(n.Version))
		}
	}
	return out
}

// sealedSigningKey is the name of the signing key among the sealed values.
const sealedSigningKey = "provider signing key"

// signingKey is the cluster's key for signing the provider. The first node that needs it makes it. The
// state keeps it sealed.
type signingKey struct {
	*Node

	mu       sync.Mutex
	revision uint64
	parsed   *registry.Key
}

// keyWait bounds how long a node waits for the key that another one has just made.
const keyWait = 10 * time.Second

// get returns the key, and makes one if there is none.
func (k *signingKey) get(ctx context.Context) (*registry.Key, error) {
	ctx, cancel := context.WithTimeout(ctx, keyWait)
	defer cancel()
	for {
		v := k.consensus.View()
		stored, ok := v.Sealed(sealedSigningKey)
		if ok {
			key, err := k.open(stored)
			if err == nil || !k.isUnreadable(v, stored) {
				return key, err
			}
			k.log.Warn("the cluster makes itself another key to sign the provider with: the secret that sealed the last one is lost")
		}
		err := k.create(ctx, v, stored)
		if code := api.CodeOf(err); err != nil && code != api.CodeStaleRevision && code != api.CodeConflict {
			return nil, err
		}
		// Another node stored its key first, or the secret is being rotated. The state will change
		// soon.
		for err != nil && k.consensus.View().Index() == v.Index() {
			select {
			case <-v.Changed():
			case <-ctx.Done():
				if api.CodeOf(err) == api.CodeConflict {
					return nil, err // it says more
				}
				return nil, &api.Error{Code: api.CodeUnavailable, RetryAfter: api.Seconds(1), Message: "this server has not heard yet of the cluster's signing key"}
			}
		}
	}
}

// create stores a new key. It replaces instead, if that is not nil.
func (k *signingKey) create(ctx context.Context, v *state.View, instead *state.Sealed) error {
	private, err := registry.NewKey("tenement cluster "+v.ClusterID(), k.now().UTC())
	if err != nil {
		return err
	}
	var revision uint64
	if instead != nil {
		revision = instead.Revision
	}
	return k.consensus.PutSealed(asNode(ctx, k.consensus), k.seal(sealedSigningKey, private, &revision))
}

// open returns the key that is stored.
func (k *signingKey) open(s *state.Sealed) (*registry.Key, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.parsed != nil && k.revision == s.Revision {
		return k.parsed, nil
	}
	private, err := k.unseal(s)
	if err != nil {
		return nil, err
	}
	parsed, err := registry.ParseKey(private)
	if err != nil {
		return nil, err
	}
	k.parsed, k.revision = parsed, s.Revision
	return parsed, nil
}
