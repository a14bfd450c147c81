package main

import (
	"context"
	"io"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/install"
)

// hooks are the functions of the server's side of the binary, which needs Linux. On other systems they
// are nil.
type hooks struct {
	// Serve runs the server until ctx ends; [signalOf] tells which signal ended it. If
	// tell is not nil, it is called once the server answers requests.
	Serve func(ctx context.Context, o config.Options, tell func(*config.Config)) error
	// Load returns the configuration that Serve would run with.
	Load func(o config.Options) (*config.Config, error)
	// DataDir returns the data directory that Serve would use with this configuration
	// file ("": the default place) when neither flag nor environment names one.
	DataDir func(config string) (string, error)
	// Capabilities returns what the machine can do, beyond what doctor finds by itself:
	// isolation levels, and quotas in a data directory.
	Capabilities func(ctx context.Context, dataDir string) []api.Capability
	// PrivateNetworks tells whether private networks work on the machine. cfg may be nil.
	PrivateNetworks func(ctx context.Context, cfg *config.Config) []api.Capability
	// InstallSandbox builds and tries the program that the level sandbox needs, and returns its path.
	// It calls say with what it does.
	InstallSandbox func(ctx context.Context, say func(string)) (file string, err error)
	// Machine returns what the plan of an installation depends on.
	Machine func(ctx context.Context) install.Machine
	// Apply carries out the steps of an installation, or leaves the machine as it was.
	Apply func(ctx context.Context, steps []install.Step) error

	// Secret returns the cluster's secret from the data directory of one of its servers.
	Secret func(dataDir string) (string, error)
	// NewSecret makes a secret for a new cluster.
	NewSecret func() (string, error)
	// LongToken returns a join token that holds the cluster's secret and the peer addresses of
	// servers.
	LongToken func(dataDir string, addresses []string) (string, error)
	// Recover makes a stopped server the only member of its cluster. A preview only returns what
	// that would do.
	Recover func(dataDir string, preview bool) (*recovery, error)
	// InspectSnapshot reads a whole snapshot and checks it.
	InspectSnapshot func(r io.Reader) (*snapshotInfo, error)
}

// recovery is what `ten cluster recover` does, or would do.
type recovery struct {
	Node      string           `json:"node"`
	ClusterID string           `json:"cluster_id"`
	Members   []recoveryMember `json:"members"`
	Index     uint64           `json:"index"`            // of the state that it keeps
	Backup    string           `json:"backup,omitempty"` // the copy of the former state; empty in a preview
}

// recoveryMember is a server before and after a recovery.
type recoveryMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
	After   string `json:"after"` // "votes" or "gone"
}

// snapshotInfo is what a snapshot holds.
type snapshotInfo struct {
	Version   int       `json:"version"`
	ClusterID string    `json:"cluster_id"`
	Index     uint64    `json:"index"`
	Node      string    `json:"node"` // the id of the node that wrote it
	CreatedAt time.Time `json:"created_at,omitzero"`
	Services  int       `json:"services"`
	Instances int       `json:"instances"`
	Fleets    int       `json:"fleets"`
	Nodes     int       `json:"nodes"`
	Tokens    int       `json:"tokens"`
}
