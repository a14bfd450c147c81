package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"github.com/tenement-fleet/tenement/internal/durable"
)

const identityFile = "node.json"

// Identity is who the node of a directory is, for the life of the directory: the content of
// node.json.
type Identity struct {
	ID string `json:"id"` // a UUID
	// ClusterID is a UUID, or empty until the node has founded a cluster or asked to join one.
	ClusterID string `json:"cluster_id,omitempty"`
	// Bootstrapping is set until the new cluster has its first entries. It distinguishes a first
	// start that was cut short, and may start over, from a node whose log somebody has taken
	// away: that must not begin a new history under its old name.
	Bootstrapping bool `json:"bootstrapping,omitempty"`
	// Joining is set until the node has been a member of the cluster, for the same reason.
	Joining bool `json:"joining,omitempty"`
	// Member says that the node has been part of its cluster, and needs its log. Only [Identify] sets it.
	Member bool `json:"-"`
	// Gone are the ids of the members without which [Recover] made this node a cluster. They may
	// still be one, and must not lead this node. They stay listed when the recovery was taken back
	// and they are members again.
	Gone []string `json:"gone,omitempty"`
}

// Identify returns who the node of dir is, before [Open], which certificates and join
// requests need. An empty directory is given an id.
func Identify(dir string) (Identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Identity{}, fmt.Errorf("identify node: %w", err)
	}
	id, err := parseIdentity(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, raftDirName, disk.LogName)); err == nil {
			return Identity{}, errLostIdentity(dir)
		}
		id, err = mintIdentity(dir)
	}
	id.Member = id.ClusterID != "" && !id.Joining && !id.Bootstrapping
	return id, err
}

// JoinAnew says how a server that is no member of the cluster becomes one. What its instances
// have stored lies beside these files, and must not go with them.
const JoinAnew = "to let it join as a new node, stop it, move raft, node.json and secret out of .ten in its data directory, and start it; " +
	"'ten storage adopt' takes back what instances have stored there"

// foundAnew says how a server that has lost what it was becomes a new cluster.
const foundAnew = "move raft and node.json out of .ten in its data directory to start a new cluster, and leave the rest: " +
	"it is what instances have stored"

// loadIdentity reads dir's identity, or mints one if dir has none. A node that belongs
// to no cluster founds one, or joins the one named. hasLog says whether the log beside it
// holds anything; the caller holds its lock.
func loadIdentity(dir string, hasLog bool, join string) (Identity, error) {
	id, err := parseIdentity(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if hasLog {
			return Identity{}, errLostIdentity(dir)
		}
		id, err = mintIdentity(dir)
	}
	if err != nil {
		return Identity{}, err
	}
	path, log := filepath.Join(dir, identityFile), filepath.Join(dir, raftDirName)
	switch {
	case id.ClusterID == "" && hasLog:
		return Identity{}, fmt.Errorf("read identity %s: it names no cluster, but %s holds a log: "+
			"%s", path, log, foundAnew)
	case id.ClusterID == "" && join == "":
		id.ClusterID, id.Bootstrapping = uuid.NewString(), true
		return id, id.save(dir)
	case id.ClusterID == "":
		id.ClusterID, id.Joining = join, true
		return id, id.save(dir)
	case join != "" && join != id.ClusterID:
		return Identity{}, fmt.Errorf("join cluster %s: this node belongs to cluster %s, says %s: "+
			"%s", join, id.ClusterID, path, JoinAnew)
	case !id.Bootstrapping && !id.Joining && !hasLog:
		return Identity{}, fmt.Errorf("read identity %s: node %s of cluster %s has lost its log in %s: "+
			"put it back, or %s", path, id.ID, id.ClusterID, log, foundAnew)
	}
	return id, nil
}

func errLostIdentity(dir string) error {
	return fmt.Errorf("mint identity: %s holds a log but %s is missing: "+
		"put it back, or %s", filepath.Join(dir, raftDirName), filepath.Join(dir, identityFile), foundAnew)
}

func parseIdentity(dir string) (Identity, error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path) //nolint:gosec // the node's own directory
	if err != nil {
		return Identity{}, fmt.Errorf("read identity: %w", err)
	}
	var id Identity
	if err := json.Unmarshal(b, &id); err != nil {
		return Identity{}, fmt.Errorf("read identity %s: %w", path, err)
	}
	for _, s := range []string{id.ID, cmp.Or(id.ClusterID, id.ID)} {
		if _, err := uuid.Parse(s); err != nil {
			return Identity{}, fmt.Errorf("read identity %s: %q is not an id: %w", path, s, err)
		}
	}
	return id, nil
}

// mintIdentity gives dir a node id, or returns the one that somebody else has just given
// it: two first starts at once become one node.
func mintIdentity(dir string) (Identity, error) {
	id := Identity{ID: uuid.NewString()}
	temp := "." + id.ID + ".new"
	if err := id.write(filepath.Join(dir, temp)); err != nil {
		return Identity{}, err
	}
	err := os.Link(filepath.Join(dir, temp), filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrExist) {
		err = nil
	}
	if err = errors.Join(err, os.Remove(filepath.Join(dir, temp)), durable.SyncDir(dir)); err != nil {
		return Identity{}, fmt.Errorf("mint identity: %w", err)
	}
	return parseIdentity(dir)
}

// save replaces node.json so that after a crash it is the old one or the new one.
func (id Identity) save(dir string) error {
	return id.write(filepath.Join(dir, identityFile))
}

func (id Identity) write(path string) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := durable.WriteFile(path, append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return nil
}
