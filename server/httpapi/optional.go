package httpapi

import (
	"context"
	"io"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
)

// setStandIns fills the optional parts that are missing.
func (c *Config) setStandIns() {
	if c.AsCaller == nil {
		c.AsCaller = auth.WithPrincipal
	}
	if c.Routed == nil {
		c.Routed = func(context.Context, uint64) {}
	}
	if c.Ready == nil {
		c.Ready = func() error { return nil }
	}
	if c.Members == nil {
		c.Members = alone{c}
	}
	if c.Consistent == nil {
		c.Consistent = func(context.Context) (View, error) { return c.Cluster.View(), nil }
	}
	if c.Stale == nil {
		c.Stale = func() (time.Time, bool) { return time.Time{}, false }
	}
	if c.Serves == nil {
		c.Serves = func(string) bool { return false }
	}
	if c.TLS == nil {
		c.TLS = func() api.TLSStatus { return api.TLSStatus{} }
	}
	if c.CA == nil {
		c.CA = func() []byte { return nil }
	}
	if c.History == nil {
		c.History = noHistory{}
	}
	if c.Jobs == nil {
		c.Jobs = noJobs{}
	}
	if c.Provider == nil {
		c.Provider = noProvider{}
	}
	if c.Upgrade == nil {
		c.Upgrade = func(context.Context, api.UpgradeRequest) (api.UpgradeResult, error) {
			return api.UpgradeResult{}, api.Errorf(api.CodeConflict, "this server cannot replace itself: restart it through its service manager")
		}
	}
}

// alone is the Members of a server that is not part of a cluster.
type alone struct{ cfg *Config }

var errAlone = &api.Error{Code: api.CodeConflict, Message: "this server is not part of a cluster"}

func (a alone) Status(context.Context) api.ClusterStatus {
	v := a.cfg.Cluster.View()
	out := api.ClusterStatus{Node: a.cfg.NodeID, Leader: a.cfg.NodeID, Index: v.Index(), Members: []api.Member{}}
	for n := range v.Nodes() {
		m := api.Member{Node: *n, Role: api.MemberLeader, Index: v.Index()}
		for i := range v.Instances("") {
			if i.Node == n.ID {
				m.Instances++
			}
		}
		out.Members = append(out.Members, m)
	}
	return out
}

func (alone) Eligibility(context.Context, string, api.Eligibility, *uint64) (*api.Node, error) {
	return nil, errAlone
}
func (alone) Remove(context.Context, string, bool) error { return errAlone }
func (alone) Promote(context.Context, string) error      { return errAlone }
func (alone) Plan(context.Context, api.PlanRequest) (api.PlanResult, error) {
	return api.PlanResult{}, errAlone
}

func (alone) CreateJoinToken(context.Context, api.JoinTokenRequest) (api.CreatedJoinToken, error) {
	return api.CreatedJoinToken{}, errAlone
}
func (alone) DeleteJoinToken(context.Context, string) error { return errAlone }
func (alone) Secret(context.Context) (api.SecretStatus, error) {
	return api.SecretStatus{}, errAlone
}
func (alone) RotateSecret(context.Context) error                     { return errAlone }
func (alone) SaveSnapshot(context.Context, io.Writer) error          { return errAlone }
func (alone) RestoreSnapshot(context.Context, io.Reader, bool) error { return errAlone }

// noProvider is the Provider of a server that has none.
type noProvider struct{}

var errNoProvider = &api.Error{Code: api.CodeNotFound, Message: "this server hands out no Terraform provider"}

func (noProvider) Versions(context.Context) (api.RegistryVersions, error) {
	return api.RegistryVersions{}, errNoProvider
}

func (noProvider) Package(context.Context, string, string, string) (api.RegistryPackage, error) {
	return api.RegistryPackage{}, errNoProvider
}

func (noProvider) MirrorVersions(context.Context) (api.MirrorVersions, error) {
	return api.MirrorVersions{}, errNoProvider
}

func (noProvider) MirrorArchives(context.Context, string) (api.MirrorArchives, error) {
	return api.MirrorArchives{}, errNoProvider
}

func (noProvider) Open(context.Context, string) (io.ReadSeekCloser, string, error) {
	return nil, "", errNoProvider
}
