package agent

import (
	"context"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

const roomEvery = 250 * time.Millisecond

// watchRoom returns an error once a scratch directory takes more than it leaves free, and nil when ctx
// ends. No quota bounds such a directory, and tenants share its disk. The directory is measured only when
// the free space has shrunk enough for that.
func watchRoom(ctx context.Context, free func() (api.Size, error), used func() api.Size) error {
	var room api.Size // used and free together, at the last measurement
	for {
		select {
		case <-time.After(roomEvery):
		case <-ctx.Done():
			return nil
		}
		left, err := free()
		if err != nil || room != 0 && room/2 <= left {
			continue
		}
		taken := used()
		if taken > left {
			return api.Errorf(api.CodeDiskFull, "it takes %d MiB of the server's disk and leaves only %d MiB free; make room there, or write less",
				taken/api.MiB, left/api.MiB)
		}
		room = taken + left
	}
}

// withinRoom returns a context that ends when the scratch directory own is too large.
func (a *Agent) withinRoom(ctx context.Context, own string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	a.wg.Go(func() { cancel(watchRoom(ctx, a.freeSpace, func() api.Size { return a.usedBy(ctx, own) })) })
	return ctx, func() { cancel(nil) }
}

func (a *Agent) freeSpace() (api.Size, error) {
	var st syscall.Statfs_t
	err := syscall.Statfs(a.cfg.DataDir, &st)
	return api.Size(st.Bavail) * api.Size(st.Bsize), err
}

func (a *Agent) usedBy(ctx context.Context, dir string) (sum api.Size) {
	_ = tree.Walk(a.data, dir, func(e tree.Entry, err error) error { // files come and go meanwhile
		if err == nil {
			if st, ok := e.Sys().(*syscall.Stat_t); ok {
				sum += api.Size(st.Blocks) * 512 / api.Size(max(st.Nlink, 1))
			}
		}
		return ctx.Err()
	})
	return sum
}
