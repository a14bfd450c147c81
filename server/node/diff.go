package node

import (
	"cmp"
	"context"
	"os"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/peering"
)

// ListData implements peering.Lister.
func (l local) ListData(ctx context.Context, ref api.Ref, path string) (list replica.Listing, err error) {
	err = l.storage.ReadCopy(ctx, ref, path, func(root *os.Root) error {
		list, err = replica.List(ctx, root)
		return err
	})
	if api.CodeOf(err) == api.CodeNotFound {
		return nil, nil
	}
	return list, err
}

// diffData is httpapi.Config.DiffData. An instance that has never run has no directory, and counts as empty.
func (a anywhere) diffData(ctx context.Context, in *api.Instance, node, path string) ([]api.DataDifference, error) {
	ref := in.Ref()
	own := storage.Name(ref)
	if path = cmp.Or(path, own); node == in.DataAt() && path == own {
		return nil, api.Errorf(api.CodeConflict, "compare data of %s: these are its present data: name a node and path that 'ten storage adopt' lists", ref)
	}
	leftover, err := peering.ListData.At(ctx, a.calls, node, peering.Named{Ref: ref, Name: path})
	if err != nil {
		return nil, err
	}
	if leftover == nil {
		return nil, api.Errorf(api.CodeNotFound, "compare data of %s: that node has no directory %s: 'ten storage adopt' lists the copies", ref, path)
	}
	present, err := peering.ListData.At(ctx, a.calls, in.DataAt(), peering.Named{Ref: ref, Name: own})
	if err != nil {
		return nil, err
	}
	return replica.Diff(present, leftover), nil
}
