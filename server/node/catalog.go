package node

import (
	"iter"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/logs"
)

// The agent asks for these interfaces at run time.
var (
	_ agent.Catalog    = specs{}
	_ agent.Transcript = (*logs.Store)(nil)
)

// AllServices implements agent.Catalog.
func (s specs) AllServices() iter.Seq[*api.Service] { return s.View().Services() }
