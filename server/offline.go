package server

import (
	"context"
	"crypto/rand"
	"io"
	"log/slog"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/machine"
	"github.com/tenement-fleet/tenement/server/node"
)

// InspectSnapshot reads a whole snapshot file and describes it.
func InspectSnapshot(r io.Reader) (consensus.SnapshotInfo, error) {
	return consensus.SnapshotInspect(r)
}

// RecoverPreview says what Recover would do to a data directory.
func RecoverPreview(dataDir string) (consensus.Recovery, error) {
	return consensus.RecoverPreview(config.Internal(dataDir))
}

// Recover makes the stopped server of a data directory the only member of its cluster,
// after most of the others were lost for good. It backs up first.
func Recover(dataDir string, log *slog.Logger) (consensus.Recovery, error) {
	done, err := consensus.Recover(config.Internal(dataDir), consensus.RecoverOptions{Logger: log})
	if err != nil {
		return done, err
	}
	return done, durable.WriteFile(config.Internal(dataDir, node.RecoveredFile), nil, 0o600)
}

// NewSecret makes a secret for a new cluster.
func NewSecret() (string, error) {
	s, err := secret.New(rand.Reader)
	if err != nil {
		return "", err
	}
	return s.Reveal(), nil
}

// LongToken makes a join token that holds the given addresses and the cluster's secret itself.
func LongToken(dataDir string, addresses []string) (string, error) {
	k, err := secret.Load(SecretPath(dataDir))
	if err != nil {
		return "", err
	}
	return secret.JoinToken{Addresses: addresses, CA: k.CAs()[0].Fingerprint(), Secret: k.Secrets()[0]}.Reveal()
}

// SecretPath is where the server of a data directory keeps its cluster's secret.
func SecretPath(dataDir string) string { return config.SecretPath(dataDir) }

// Capabilities lists what this machine can enforce, and how to get the rest.
func Capabilities(ctx context.Context, dataDir string) []api.Capability {
	return machine.Capabilities(ctx, dataDir)
}

// PrivateNetworks tells whether private networks work on this machine. cfg may be nil.
func PrivateNetworks(ctx context.Context, cfg *config.Config) []api.Capability {
	return machine.PrivateNetworks(ctx, cfg)
}

// InstallSandbox installs and tries the sandbox's runtime, and returns its path. Progress goes to say.
func InstallSandbox(ctx context.Context, say func(string)) (file string, err error) {
	return machine.InstallSandbox(ctx, say)
}
