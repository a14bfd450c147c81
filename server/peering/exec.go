package peering

import (
	"context"
	"errors"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/execws"
)

// upgrade is the handshake of a WebSocket about an instance.
type upgrade struct {
	ref     api.Ref
	header  http.Header   // set by the caller
	request *http.Request // set for the function
}

func serveExec(ctx context.Context, r request, in upgrade, w http.ResponseWriter) error {
	return execws.Serve(ctx, w, in.request, in.ref, r.Commands.Exec)
}

// Exec runs a command on the node that has the instance; see [api.ExecFunc].
func (cl *Cluster) Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	placing, cancel := context.WithTimeout(ctx, leaderTries*leaderPause)
	defer cancel()
	node, _, err := AwaitOwner(placing, cl, ref)
	if err != nil {
		return 0, err
	}
	if node == cl.ID() {
		return cl.Here.Commands.Exec(ctx, ref, req, streams)
	}
	return execws.Run(ctx, func(ctx context.Context, header http.Header) (*http.Response, error) {
		res, err := execCommand.open(ctx, cl.Client.HTTP1(node), upgrade{ref: ref, header: header})
		switch {
		case errors.Is(err, errNoSuchCall):
			err = api.Errorf(api.CodeConflict, "run command in %s: node %s has an older version of ten: upgrade it", ref, cl.nameOf(node))
		case err != nil:
			err = cl.unreached(ref, node, err)
		}
		return res, err
	}, req, streams)
}
