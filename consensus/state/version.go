package state

import (
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// StateVersion is the newest version of the commands that this build understands. Each new
// command, and each new field of one, needs a new version: an older build can't read it, and
// stops. [View.Allows] keeps such commands from being written too early.
const StateVersion = 5

// Needs returns the state version that a node must understand to read the command.
func (c *Command) Needs() int {
	op := c.operation()
	if op == nil {
		return 1
	}
	return max(needs(op), since(RememberVersion, c.Remember), since(ReasonsVersion, c.hasReasons()))
}

// RememberVersion is the state version that Command.Remember came with.
const RememberVersion = 5

// Removes reports whether the command may remove instances.
func (c *Command) Removes() bool {
	switch c.operation().(type) {
	case *DeleteService, *DeleteInstance, *PutFleet, *DeleteFleet, *PutRoute, *DeleteRoute, *ChangeRoutes, *SyncFile, *EndRetired:
		return true
	default:
		return false
	}
}

func needs(op operation) int {
	isNew := true // commands without a case here came with version 2
	switch c := op.(type) {
	case *InitCluster, *DeleteService, *DeleteToken:
		isNew = false
	case *DeleteInstance:
		return since(5, c.Retire)
	case *DeleteFleet:
		return max(2, since(5, c.Retire))
	case *Roll, *EndRetired, *NodeBehind, *ChangeRoutes, *ForgetData, *Adopt, *PutBundle, *ForgetBundles:
		return 5
	case *Deploy, *Steer, *Rollback, *RestoreData, *DeployOne, *DeleteSealed, *CertificateEnding:
		return 5
	case *DeleteNode:
		return max(2, since(4, c.DataLost))
	case *PutToken:
		return max(since(2, c.IfMatch != nil), since(5, c.Token.CreateKey != ""))
	case *Reseal, *StartRun, *CancelRun, *ReportRun, *PlanRuns, *ReportReplicas:
		return 5
	case *PutFleet:
		return max(2, since(5, c.Fleet.CreateKey != ""))
	case *PutRoute:
		return max(2, since(5, c.Route.CreateKey != "" || c.Route.Guard != nil))
	case *PutService:
		return max(serviceNeeds(&c.Service), since(5, c.Rollout))
	case *PutInstance:
		return instanceNeeds(&c.Instance)
	case *PutNode:
		return nodeNeeds(&c.Node)
	case *DescribeNode:
		return max(2, nodeNeeds(&c.Node))
	case *Place:
		isNew = false
		for i := range c.Placements {
			isNew = isNew || c.Placements[i].KeepPrevious || c.Placements[i].Node == ""
		}
	case *Report:
		least := since(5, c.Anew)
		for i := range c.Reports {
			least = max(least, since(2, c.Reports[i].DataHere), observedNeeds(&c.Reports[i].Observed))
		}
		return least
	case *SyncFile:
		least := max(since(2, c.Node != ""), since(5, c.Rollout || c.Retire))
		least = max(least, since(5, len(c.Settings) > 0))
		for i := range c.Services {
			least = max(least, serviceNeeds(&c.Services[i]))
		}
		return least
	}
	return since(2, isNew)
}

// since returns the version if the command uses something that came with it, else 1.
func since(version int, has bool) int {
	if has {
		return version
	}
	return 1
}

func serviceNeeds(s *api.Service) int {
	limited := s.CPULimit != 0 || s.PidsLimit != 0 || s.IOLimit != 0 || s.StorageQuotaSoft
	return max(
		since(2, s.Placement != nil || s.OnDisconnect != "" || s.SourceNode != ""),
		since(5, s.OnDisconnect == api.DisconnectReplaceEmpty),
		since(3, len(s.SecretEnv) > 0),
		since(4, limited || len(s.IsolationFallbacks) > 0 || len(s.Mounts) > 0 || s.Network != ""),
		since(5, s.CreateKey != ""),
		since(5, s.Rollout != nil || s.ProgramRevision != 0 || s.RolloutRules != nil || len(s.Jobs) > 0),
		since(5, s.Bundle != "" || s.Build != "" || s.Built != "" || s.Migrate != ""),
		since(5, s.StorageReplicas != 0 || s.StorageReplicateEvery != 0),
		since(5, s.Port != 0 || len(s.Writable) > 0),
		since(5, s.Metrics != ""),
		since(5, s.Image != "" || s.User != "" || s.WritableRoot || s.StopSignal != "" || s.HealthCommand != ""),
		since(5, s.Network == api.NetworkPrivate || s.Listen != 0 || len(s.Allow) > 0 || s.DeclaredWith != nil || s.Internal),
	)
}

func instanceNeeds(i *api.Instance) int {
	isNew := i.Pin != "" || i.SourceNode != "" || i.Fleet != "" || i.Previous != nil || i.DataNode != ""
	least := max(since(2, isNew), since(5, len(i.Unfit) > 0 || i.ServiceRevision != 0 || i.CreateKey != nil || i.RetiredAt != nil || i.DataNode == api.DataNone || i.Ending != nil))
	least = max(least, since(5, i.Settings != nil))
	if i.Observed == nil {
		return least
	}
	return max(least, observedNeeds(i.Observed))
}

func observedNeeds(o *api.Observed) int {
	return max(since(4, o.Isolation != "" || o.OOMKills != 0 || o.PidsRefused != 0 || o.Throttled), since(5, o.Unable || o.NoData || o.Trouble != "" || o.SettingsRevision != 0))
}

// Trim removes from a command the fields that an older member could not read, as far as
// nobody depends on them. So everything that the cluster could do before an upgrade works
// during it.
func (v *View) Trim(c *Command) {
	if v.Allows(c) == nil {
		return
	}
	switch {
	case c.Report != nil:
		c.Report.Reports = reportsFor(c.Report.Reports, v.MinStateVersion())
	case c.DescribeNode != nil:
		c.DescribeNode.Node.Vote, c.DescribeNode.Node.Behind = nil, ""
		if v.MinStateVersion() < 4 {
			c.DescribeNode.Node.Lacks = nil
		}
	case c.DeleteNode != nil:
		c.DeleteNode.DataLost = false
	case c.DeleteInstance != nil:
		c.DeleteInstance.Retire = false
	case c.DeleteFleet != nil:
		c.DeleteFleet.Retire = false
	case c.SyncFile != nil:
		c.SyncFile.Retire = false
	case c.PutService != nil:
		c.PutService.Service.CreateKey = ""
	case c.PutInstance != nil:
		c.PutInstance.Instance.CreateKey = nil
	case c.PutFleet != nil:
		c.PutFleet.Fleet.CreateKey = ""
	case c.PutRoute != nil:
		c.PutRoute.Route.CreateKey = ""
	case c.PutToken != nil:
		c.PutToken.Token.CreateKey = ""
	}
}

// reportsFor returns reports without the fields that a node of the given version does not know,
// as far as they came with version 4 or later: nobody depends on those.
func reportsFor(reports []api.Report, version int) []api.Report {
	out := slices.Clone(reports)
	for i := range out {
		o := &out[i].Observed
		if version < 5 {
			o.Unable, o.NoData = false, false
		}
		if version < 4 {
			o.Isolation, o.OOMKills, o.PidsRefused, o.Throttled = "", 0, 0, false
		}
	}
	return out
}

func nodeNeeds(n *api.Node) int {
	isNew := n.StateVersion != 0 || n.HTTPAddress != "" || n.PeerAddress != "" || n.GossipAddress != "" ||
		n.Capacity.Storage != 0 || len(n.SecretIDs) > 0 ||
		n.Status != "" || n.StatusReason != "" || !n.StatusSince.IsZero() || !n.Deadline.IsZero()
	return max(since(2, isNew), since(4, len(n.Lacks) > 0), since(5, n.Vote != nil || n.Behind != ""))
}

// versionOf returns the state version that a node understands.
func versionOf(n *api.Node) int { return max(1, n.StateVersion) }

// StateVersion returns the state version that a node must understand to be in the cluster:
// the newest that any command has needed so far.
func (v *View) StateVersion() int { return max(1, v.stateVersion) }

// MinStateVersion returns the state version that every node of the cluster understands.
func (v *View) MinStateVersion() int {
	least := StateVersion
	for n := range v.Nodes() {
		least = min(least, versionOf(n))
	}
	return least
}

// Allows returns an error that names a node which is too old to read the command, if
// there is one. Such a command must not be proposed.
func (v *View) Allows(c *Command) error {
	needs := c.Needs()
	if needs <= v.StateVersion() {
		return nil // nodes that can't read what is there already are not let in
	}
	for n := range v.Nodes() {
		// A node that describes itself counts as it describes itself. Otherwise an old cluster
		// of one node could never become a new one.
		if d := c.describes(); d != nil && d.ID == n.ID {
			n = d
		}
		if have := versionOf(n); have < needs {
			return api.Errorf(api.CodeConflict,
				"propose command: it needs version %d of the state, node %s (%s) understands version %d: run a newer ten there, or remove it",
				needs, n.Name, n.ID, have)
		}
	}
	return nil
}

// describes returns the node that the command describes, nil if it is about something else.
func (c *Command) describes() *api.Node {
	switch {
	case c.DescribeNode != nil:
		return &c.DescribeNode.Node
	case c.PutNode != nil:
		return &c.PutNode.Node
	default:
		return nil
	}
}
