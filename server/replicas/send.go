package replicas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	batchSize = 4 << 20
	// A node that has failed a call is passed over for a while.
	shunFailed = 5 * time.Second
	shunFull   = time.Minute
)

// refusal is why a node gets no pictures for now.
type refusal struct {
	until time.Time
	err   error
}

// candidates returns the other nodes that can take a picture. The caller holds mu.
func (k *Keeper) candidates(v *state.View) (nodes []*api.Node) {
	for n := range v.Nodes() {
		if n.ID != k.cfg.State.ID() && n.Reachable() && !k.cfg.Now().Before(k.refused[n.ID].until) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

var errFewServers = errors.New("too few other servers are up: add one, or lower storage_replicas")

// shortage says why there are no more candidates. The caller holds mu.
func (k *Keeper) shortage(v *state.View) error {
	for n := range v.Nodes() {
		if r := k.refused[n.ID]; n.Reachable() && k.cfg.Now().Before(r.until) {
			return r.err
		}
	}
	return errFewServers
}

// call runs f, which talks to a node. It ends f early when the cluster gives that node up.
func (k *Keeper) call(ctx context.Context, node string, f func(context.Context) error) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	watching.Go(func() {
		for ctx.Err() == nil {
			v := k.cfg.State.View()
			if n, ok := v.Node(node); !ok || !n.Reachable() {
				cancel()
			}
			select {
			case <-v.Changed():
			case <-ctx.Done():
			}
		}
	})
	return f(ctx)
}

// sending is one attempt to replicate an instance.
type sending struct {
	*Keeper
	in     *api.Instance
	want   int
	record api.Replica

	to    []*api.Node
	batch []byte

	takenAt time.Time
	active  bool // something of the instance ran at takenAt
	empty   bool // there is nothing to keep
}

// errHolder wraps the failure of a chosen node.
var errHolder = errors.New("send replica")

func (s *sending) run(ctx context.Context, ref api.Ref) error {
	unlock, err := s.sending.Lock(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	v := s.cfg.State.View()
	in, svc, ok := s.owned(v, ref)
	if !ok {
		return api.Errorf(api.CodeConflict, "replicate %s: it has left this server", ref)
	}
	s.in, s.want, s.record = in, svc.StorageReplicas, recordOf(v, ref)
	s.takenAt, s.active = s.cfg.Now(), !s.cfg.Instances.AtRest(ref)
	if err := s.CheckMissing(ctx, ref); err != nil {
		return err
	}
	opened := false
	err = s.cfg.Instances.ReadData(ctx, s.in.Ref(), func(ctx context.Context, root *os.Root) error {
		opened = true
		return s.sendSomewhere(ctx, root)
	})
	if s.empty = !opened && errors.Is(err, fs.ErrNotExist); s.empty {
		return nil
	}
	return err
}

// sendSomewhere chooses again after a node has failed.
func (s *sending) sendSomewhere(ctx context.Context, root *os.Root) (err error) {
	base := replica.LoadBase(s.basePath(s.in.Ref().String()))
	for range api.MaxStorageReplicas + 1 {
		if err = s.chooseHolders(); err != nil {
			return err
		}
		if err = s.send(ctx, root, base); !errors.Is(err, errHolder) || ctx.Err() != nil {
			break
		}
		if api.CodeOf(err) == api.CodeNotFound { // a holder lacks the base
			base = nil
		}
	}
	return err
}

func (s *sending) chooseHolders() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.cfg.State.View()
	if self, ok := v.Node(s.in.Node); ok {
		s.to = choose(&s.record, s.want, self, s.candidates(v))
	}
	if len(s.to) == 0 {
		return s.shortage(v)
	}
	return nil
}

// send takes a picture, has the chosen nodes hold it, and only then records it.
func (s *sending) send(ctx context.Context, root *os.Root, base *replica.Picture) error {
	s.batch = nil
	p, err := replica.Capture(ctx, root, s, replica.CaptureOptions{
		Base: base, Spool: filepath.Join(s.cfg.Dir, "spool"), Room: s.cfg.Room, Limit: s.limit,
		Still: s.still,
	})
	if err == nil {
		err = s.sendBatch(ctx)
	}
	if err != nil {
		return err
	}
	news := p.ID.String() != s.record.Picture || s.record.Overdue || misplaced(&s.record, s.want, s.to)
	if news {
		err = s.toEach(ctx, func(ctx context.Context, node string) error {
			return peering.Err(peering.HoldReplica.At(ctx, s.cfg.Calls, node, peering.Picture{Ref: s.in.Ref(), ID: p.ID}))
		})
	}
	if err == nil && p != base {
		if err := p.SaveBase(s.basePath(s.in.Ref().String())); err != nil {
			s.cfg.Logger.Warn("the next replica will be larger than needed", "instance", s.in.Ref(), "error", err)
		}
	}
	if err != nil || !news {
		return err
	}
	next := api.Replica{Service: s.in.Service, ID: s.in.ID, Picture: p.ID.String(), TakenAt: s.takenAt.UTC(), Revision: s.record.Revision}
	for _, n := range s.to {
		next.Nodes = append(next.Nodes, n.ID)
	}
	return s.report(ctx, s.in, next)
}

// still calls f while nothing changes the data, and notes that moment.
func (s *sending) still(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.cfg.Instances.WhileStill(ctx, s.in.Ref(), func(ctx context.Context) error {
		s.takenAt, s.active = s.cfg.Now(), !s.cfg.Instances.AtRest(s.in.Ref())
		return f(ctx)
	})
}

// Put implements replica.Sink.
func (s *sending) Put(ctx context.Context, c chunks.Chunk) error {
	if s.batch = c.AppendFrame(s.batch); len(s.batch) < batchSize {
		return nil
	}
	return s.sendBatch(ctx)
}

func (s *sending) sendBatch(ctx context.Context) error {
	batch := s.batch
	if s.batch = nil; len(batch) == 0 { // the transport may read a body after its call, so none is reused
		return nil
	}
	return s.toEach(ctx, func(ctx context.Context, node string) error {
		s.sent.Add(float64(len(batch)))
		return peering.Err(peering.SendReplica.At(ctx, s.cfg.Calls, node, peering.Upload{Body: bytes.NewReader(batch)}))
	})
}

// toEach calls all chosen nodes at once, and notes those that fail.
func (s *sending) toEach(ctx context.Context, f func(ctx context.Context, node string) error) error {
	var calls errgroup.Group
	for _, n := range s.to {
		calls.Go(func() error {
			err := s.call(ctx, n.ID, func(ctx context.Context) error { return f(ctx, n.ID) })
			if err == nil {
				return nil
			}
			err = fmt.Errorf("%w to %s: %w", errHolder, n.Name, err)
			if ctx.Err() == nil && api.CodeOf(err) != api.CodeNotFound {
				s.shun(n.ID, err)
			}
			return err
		})
	}
	return calls.Wait()
}

func (k *Keeper) shun(node string, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	pause := shunFailed
	if api.CodeOf(err) == api.CodeDiskFull {
		pause = shunFull
	}
	k.refused[node] = refusal{k.cfg.Now().Add(pause), err}
}
