package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Runs has the output of this node's runs.
type Runs interface {
	Output(id string, offset int64) (api.RunOutput, error)
}

// OutputQuery names a part of a run's output.
type OutputQuery struct {
	Run    string `json:"run"`
	Offset int64  `json:"offset"`
}

// RunOutput reads the output of a run on the node that has executed it.
var RunOutput = atNode("POST /runs/output", nodes, func(_ context.Context, r request, q OutputQuery) (api.RunOutput, error) {
	if r.Runs == nil {
		return api.RunOutput{}, api.Errorf(api.CodeNotFound, "this server runs no jobs")
	}
	return r.Runs.Output(q.Run, q.Offset)
})
