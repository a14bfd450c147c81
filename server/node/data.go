package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/archive"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// dataStall is how long a transfer may stall before it is restarted.
	dataStall = 30 * time.Second
	// dataLowWater is the free space that no transfer touches: the state needs to grow.
	dataLowWater = 256 * api.MiB
)

// SendData implements peering.Runtime.
func (l local) SendData(ctx context.Context, ref api.Ref, to string, w io.Writer) error {
	return l.sendData(ctx, ref, to, w, l.storage.OpenData)
}

func (l local) sendData(ctx context.Context, ref api.Ref, to string, w io.Writer, open func(context.Context, api.Ref) (*os.Root, error)) error {
	err := dataSender{node: l.node, atRest: l.AtRest, open: open}.send(ctx, ref, to, w)
	if err == nil {
		l.Sent(ref)
	}
	return err
}

// dataSender sends the data of a moved instance, to its new node only.
type dataSender struct {
	node   peering.Viewer
	atRest func(api.Ref) bool // nothing of the instance runs here
	open   func(context.Context, api.Ref) (*os.Root, error)
}

func (s dataSender) send(ctx context.Context, ref api.Ref, to string, w io.Writer) error {
	if err := s.checkMoved(ref, to); err != nil {
		return err
	}
	v := s.node.View()
	if svc, ok := v.Service(ref.Service); ok && !svc.Persist() {
		return api.Errorf(api.CodeNotFound, "send data of %s: its service keeps none", ref)
	}
	if in, ok := v.Instance(ref); ok && in.DataNode != s.node.ID() {
		return api.Errorf(api.CodeNotFound, "send data of %s: it goes on without those that are here", ref)
	}
	root, err := s.open(ctx, ref)
	if errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeNotFound, "send data of %s: there is none here", ref)
	}
	if err != nil {
		return fmt.Errorf("send data of %s: %w", ref, err)
	}
	defer root.Close() //nolint:errcheck // only read
	if err := archive.Write(ctx, w, root); err != nil {
		return fmt.Errorf("send data of %s: %w", ref, err)
	}
	return nil
}

// checkMoved refuses with CodeConflict, and the caller tries again. This node may not know of the move
// yet, or may still be stopping the program.
func (s dataSender) checkMoved(ref api.Ref, to string) error {
	in, ok := s.node.View().Instance(ref)
	switch {
	case !ok, in.Node != to, in.DataNode != s.node.ID() && (in.Ending == nil || in.Ending.Node != s.node.ID()):
		return api.Errorf(api.CodeConflict, "send data of %s: this node does not know that it has moved to the one that asks", ref)
	case !s.atRest(ref):
		return api.Errorf(api.CodeConflict, "send data of %s: it has not ended here yet", ref)
	default:
		return nil
	}
}

// surveyPause is the time between two checks of the members' versions.
const surveyPause = 5 * time.Second

// surveyData tells the cluster which instances here have stored nothing, as soon as every
// member understands it.
func (n *Node) surveyData(ctx context.Context) {
	for n.consensus.View().MinStateVersion() < 5 {
		if !within.Pause(ctx, surveyPause) {
			return
		}
	}
	n.agent.Survey(ctx)
}

// currentViewer can also wait for the newest state, while there is a leader.
type currentViewer interface {
	peering.Viewer
	ConsistentView(ctx context.Context) (*state.View, error)
}

// dataFetcher implements agent.Data: it fetches an instance's data from its former node.
type dataFetcher struct {
	node peering.Viewer
	// get is [peering.Client.FetchData].
	get func(ctx context.Context, node string, ref api.Ref, w io.Writer) error
	// finish completes a copy ahead, if there is one. It may be nil.
	finish func(ctx context.Context, ref api.Ref, from, dir string) (bool, error)
	// leaseEnded asks the leader whether a node's lease has certainly ended.
	leaseEnded func(ctx context.Context, node string) (bool, error)
	lost       lostNodes
}

// Fetch implements agent.Data.
func (d *dataFetcher) Fetch(ctx context.Context, ref api.Ref, from, dir string) error {
	if d.finish != nil {
		if done, err := d.finish(ctx, ref, from, dir); done || err != nil {
			return err
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open data directory: %w", err)
	}
	defer root.Close() //nolint:errcheck // what is in it is synced by the caller
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	in, out := io.Pipe()
	sent := make(chan error, 1)
	go func() {
		err := d.receive(ctx, ref, from, out)
		_ = out.CloseWithError(err) // never fails
		sent <- err
	}()
	err = archive.Extract(ctx, in, root, func() error { return checkRoom(dir) })
	_ = in.CloseWithError(err) // never fails
	// Only the sender knows whether the archive is complete.
	switch sendErr := <-sent; {
	case api.CodeOf(sendErr) == api.CodeNotFound:
		return fmt.Errorf("%w: %w", agent.ErrNoData, sendErr)
	case sendErr != nil && err == nil, sendErr != nil && errors.Is(err, sendErr):
		return sendErr
	default:
		return err
	}
}

// Await implements agent.Data. A node answers a request for data only after the instance has ended
// there. On an unreachable node, the instance ends with the lease.
func (d *dataFetcher) Await(ctx context.Context, ref api.Ref, from string) error {
	n, ok := d.node.View().Node(from)
	switch {
	case !ok:
		return nil
	case !n.Reachable():
		return d.checkEndedAt(ctx, ref, from)
	}
	err := d.receive(ctx, ref, from, io.Discard)
	if api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	return err
}

// receive copies a node's archive to w, and fails if the transfer stalls.
func (d *dataFetcher) receive(ctx context.Context, ref api.Ref, from string, w io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(dataStall, func() { cancel(errors.New("the transfer stands still")) })
	defer stalled.Stop()
	return d.get(ctx, from, ref, &watchedWriter{w, stalled})
}

// Reach implements agent.Data. A removed node's data are lost. A node that is down past its deadline
// counts as lost too, if the instance may start without its data.
func (d *dataFetcher) Reach(ctx context.Context, ref api.Ref, from string) error {
	var patience <-chan time.Time
	for {
		v := d.node.View()
		n, ok := v.Node(from)
		switch {
		case !ok:
			return fmt.Errorf("%w: its node was removed from the cluster", agent.ErrNoData)
		case n.Status == api.NodeLeft && n.Eligibility == api.EligibilityDraining && storedNothing(v, ref):
			if err := d.checkEndedAt(ctx, ref, from); err != nil {
				return err
			}
			return fmt.Errorf("%w: that node has left and is drained, and nothing was stored there", agent.ErrNoData)
		case n.Status != api.NodeDown:
			return nil
		case patience == nil:
			timer := time.NewTimer(d.lost.patience(n))
			defer timer.Stop()
			patience = timer.C
		}
		tooLong := patience
		if in, ok := v.Instance(ref); ok {
			if svc, ok := v.Service(ref.Service); ok && in.BoundToData(svc) {
				tooLong = nil
			}
		}
		select {
		case <-v.Changed():
		case <-tooLong:
			if err := d.checkEndedAt(ctx, ref, from); err != nil {
				return err
			}
			return fmt.Errorf("%w: its node %s is down: %s", agent.ErrNoData, n.Name, n.StatusReason)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func storedNothing(v *state.View, ref api.Ref) bool {
	in, ok := v.Instance(ref)
	svc, known := v.Service(ref.Service)
	return ok && known && !in.HasData(svc)
}

// lostNodes records when this node first saw another one down. All instances of that node then share
// one wait.
type lostNodes struct {
	mu   sync.Mutex
	seen map[string]lostNode
}

type lostNode struct{ since, seen time.Time }

// patience returns the time that a down node has left to come back, by this node's clock.
func (l *lostNodes) patience(n *api.Node) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	one, ok := l.seen[n.ID]
	if !ok || !one.since.Equal(n.StatusSince) {
		one = lostNode{since: n.StatusSince, seen: time.Now()}
		if l.seen == nil {
			l.seen = make(map[string]lostNode)
		}
		l.seen[n.ID] = one
	}
	return max(0, n.Deadline.Sub(n.StatusSince)-time.Since(one.seen))
}

// checkEndedAt returns a temporary error while a single-writer instance may still run on an
// unreachable node.
func (d *dataFetcher) checkEndedAt(ctx context.Context, ref api.Ref, node string) error {
	if s, ok := d.node.View().Service(ref.Service); !ok || s.Disconnect() != api.DisconnectStop {
		return nil
	}
	ended, err := d.leaseEnded(ctx, node)
	if err == nil && !ended {
		err = api.Errorf(api.CodeConflict, "start %s: it may still run on a node that is away, whose lease has not ended", ref)
	}
	return err
}

// watchedWriter resets a timer at every write.
type watchedWriter struct {
	w     io.Writer
	timer *time.Timer
}

// Write implements io.Writer.
func (w *watchedWriter) Write(p []byte) (int, error) {
	w.timer.Reset(dataStall)
	return w.w.Write(p)
}

// checkRoom returns an error when dir's file system is nearly full.
func checkRoom(dir string) error {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("measure free space: %w", err)
	}
	if free := api.Size(fs.Bavail) * api.Size(fs.Bsize); free < dataLowWater { //nolint:gosec,unconvert // its type depends on the system
		return api.Errorf(api.CodeDiskFull, "fetch data: %s are free, %s are kept", free, dataLowWater)
	}
	return nil
}
