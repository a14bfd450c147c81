package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

var errMissing = errors.New("its data directory is missing or empty, and its replica has data")

// CheckMissing returns an error if an instance's data have vanished from this node while a replica has
// them. An empty directory counts, because it may be a mount point. A program may empty its own.
func (k *Keeper) CheckMissing(ctx context.Context, ref api.Ref) error {
	v := k.cfg.State.View()
	in, ok := v.Instance(ref)
	if !ok || in.DataAt() != k.cfg.State.ID() || len(v.Holders(in)) == 0 {
		return nil
	}
	o, _ := k.cfg.Instances.Observed(ref)
	if o.NoData {
		return nil
	}
	err := k.cfg.Instances.ReadData(ctx, ref, checkFilled)
	if !errors.Is(err, fs.ErrNotExist) && (!errors.Is(err, io.EOF) || o.PID != 0) {
		return nil // whoever opens the directory reports other errors
	}
	if base := replica.LoadBase(k.basePath(ref.String())); base != nil && base.Size == 0 && base.ID.String() == recordOf(v, ref).Picture {
		return nil
	}
	return fmt.Errorf("%w: mount it or put it back; or 'ten migrate %[2]s' goes on from the replica%[3]s; 'ten rm %[2]s' and 'ten spawn %[2]s --fresh' start empty",
		errMissing, ref, v.OrRestore(ref, time.Time{}))
}

// checkFilled returns io.EOF for an empty directory.
func checkFilled(_ context.Context, root *os.Root) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only read
	_, err = dir.Readdirnames(1)
	return err
}
