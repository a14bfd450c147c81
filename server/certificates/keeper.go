// Package certificates gives every host of a cluster a certificate. The leader orders and renews, the
// state keeps the results sealed, and every server serves them. DESIGN.md says why.
package certificates

import (
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/server/peering"
)

// Config configures [New].
type Config struct {
	State   *consensus.Node
	Calls   *peering.Cluster
	Keyring *secret.Keyring
	Sealed  sealed.Values

	// Domain is in lower case. Subdomains are the further names below it that lead to services.
	Domain     string
	Subdomains []string
	// Knows reports whether a host leads to something that exists.
	Knows func(host string) bool
	// AsksPassword reports whether a visitor has to give a password there.
	AsksPassword func(host, path string) bool

	// Enabled makes this server serve the certificates, and send visitors to TLSPort. Without it the
	// server still orders as the leader.
	Enabled           bool
	HTTPPort, TLSPort int
	// CertFiles and KeyFiles are pairs. Without KeyFiles, each of CertFiles holds its key too.
	CertFiles, KeyFiles []string
	HSTS                time.Duration
	// Fallback serves a host that has no other certificate.
	Fallback func(*tls.ClientHelloInfo) (*tls.Certificate, error)

	Version string
	Now     func() time.Time
	Logger  *slog.Logger
}

// Keeper is one node's part in certificates.
type Keeper struct {
	cfg Config

	// For handshakes, which take no lock.
	files    atomic.Pointer[[]*fileCertificate]
	parsed   sync.Map // name of a record → *served
	parses   atomic.Uint64
	tickets  atomic.Pointer[tls.Config]
	unserved chan string  // hosts that visitors asked for in vain
	unsigned chan *served // certificates that want an OCSP staple

	// For the leader.
	challenges sync.Map // host → peering.Challenge
	visits     chan string

	declared   atomic.Pointer[api.ACME] // the file's settings, without their secrets
	undeclared atomic.Pointer[string]   // why the file's settings are not in effect
	index      index
	surveys    surveys
}

// backlog is the room of the channels that handshakes send to. A full one drops what is sent.
const backlog = 256

// New reads the certificate files, and fails if one can't be used.
func New(cfg Config) (*Keeper, error) {
	k := &Keeper{cfg: cfg, unserved: make(chan string, backlog), unsigned: make(chan *served, backlog), visits: make(chan string, backlog)}
	k.rotateTickets()
	return k, k.openFiles()
}

// Run does this node's background work until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if k.cfg.TLSPort != 0 {
		wg.Go(func() { k.keepTickets(ctx) })
	}
	if !k.cfg.Enabled {
		return
	}
	wg.Go(func() { k.reportVisits(ctx) })
	wg.Go(func() { k.fetchStaples(ctx) })
	if len(k.cfg.CertFiles) > 0 {
		wg.Go(func() { k.watchFiles(ctx) })
	}
}

// Owns reports whether a sealed value is a certificate, or needed to order them.
func Owns(name string) bool {
	return name == sealedSettings || name == sealedAccount || strings.HasPrefix(name, recordPrefix)
}

func offer[T any](to chan<- T, value T) bool {
	select {
	case to <- value:
		return true
	default:
		return false
	}
}

func (k *Keeper) asNode(ctx context.Context) context.Context {
	return consensus.WithActor(ctx, consensus.Actor{Node: k.cfg.State.ID()})
}
