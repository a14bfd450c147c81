package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Bounds of what goes to the leader at once.
const (
	MaxForwarded      = 1000                  // commands in a request
	MaxForwardedBytes = 1 << 20               // of their encoding; one command may be bigger
	maxForwards       = 4                     // requests under way
	forwardPause      = 20 * time.Millisecond // that commands wait for an answer before another request is sent
	maxForwardWaiting = 4 * 1000              // commands that wait for a request
	forwardWait       = 10 * time.Second
	lastForwardWait   = 2 * time.Second // when the node closes
)

type actorKey struct{}

// WithActor returns a context whose writes are on behalf of a.
func WithActor(ctx context.Context, a Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, a)
}

// ActorOf returns the actor of a context's writes; the zero Actor if there is none.
func ActorOf(ctx context.Context) Actor {
	a, _ := ctx.Value(actorKey{}).(Actor)
	return a
}

// submit has a command committed, wherever the leader is. It returns once the command's effect is
// visible here.
func (n *Node) submit(ctx context.Context, c *state.Command) (state.Result, error) {
	n.View().Trim(c)
	return atLeader(ctx, n,
		func() (state.Result, error) { return n.propose(ctx, c) },
		func(leader string) (state.Result, error) { return n.forward(ctx, leader, c) })
}

func (n *Node) forward(ctx context.Context, leader string, c *state.Command) (state.Result, error) {
	if n.cfg.Forward == nil {
		return state.Result{}, errNotLeader
	}
	if err := n.checkReadable(leader, c); err != nil {
		return state.Result{}, err
	}
	b, err := c.Encode()
	if err != nil {
		return state.Result{}, err
	}
	call := &forwardCall{Forwarded{Command: b, Actor: ActorOf(ctx)}, make(chan answer, 1)}
	if err := n.forwarder.add(leader, call); err != nil {
		return state.Result{}, err
	}
	select {
	case a := <-call.done:
		if a.err != nil {
			return a.result, a.err
		}
		return a.result, n.awaitIndex(ctx, a.result.Index)
	case <-ctx.Done():
		if n.forwarder.withdraw(call) {
			return state.Result{}, waited(ctx, "forward write")
		}
		return state.Result{}, waited(ctx, "forward write, which may still happen")
	}
}

// checkReadable refuses a command that a leader of an older version can't read. The leader itself
// could only answer that it does not know some field.
func (n *Node) checkReadable(leader string, c *state.Command) error {
	view := n.View()
	if l, ok := view.Node(leader); ok && l.StateVersion < c.Needs() {
		return view.Allows(c)
	}
	return nil
}

// fullWait is how long a node may take to apply what the leader has, before its own disk is looked
// at: a node whose disk is full can't write that down until somebody has freed some space.
const fullWait = 3 * time.Second

// awaitIndex waits until this node has applied what the leader has applied.
func (n *Node) awaitIndex(ctx context.Context, index uint64) error {
	if index == 0 || n.View().Index() >= index {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, fullWait)
	_, err := n.WaitIndex(short, index-1)
	cancel()
	if err != nil && n.DiskFull() {
		return api.Errorf(api.CodeTimeout, "the disk of %s is full, and this server takes no changes until there is room: "+
			"free some space, or ask another server", n.raftDir())
	}
	if err == nil {
		return nil
	}
	if _, err := n.WaitIndex(ctx, index-1); err != nil {
		return fmt.Errorf("%w, though the write has been committed: it is not visible on this node yet", err)
	}
	return nil
}

// forwardCall is a command that waits for the leader's answer.
type forwardCall struct {
	Forwarded
	done chan answer // takes one without a reader
}

// forwarder sends commands to the leader. While some are on their way those that come
// wait and share the next request: what a request, its entry in the log and the writes to
// three disks cost is nearly the same for one command and for a hundred. Only to a leader
// that takes long to answer, being far away, there are several requests under way.
type forwarder struct {
	send func(ctx context.Context, leader string, batch []Forwarded) ([]ForwardResult, error)

	ctx     context.Context // ends with the node
	cancel  context.CancelFunc
	sending sync.WaitGroup

	mu       sync.Mutex
	closed   bool
	leader   string // of those that wait
	waiting  []*forwardCall
	requests int         // under way
	pause    *time.Timer // until another request is sent for those that wait; nil if none is to be
}

func newForwarder(send func(context.Context, string, []Forwarded) ([]ForwardResult, error)) *forwarder {
	f := &forwarder{send: send}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

func (f *forwarder) add(leader string, c *forwardCall) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return errClosing
	}
	if len(f.waiting) >= maxForwardWaiting {
		return unavailable("forward write: %d writes wait for the leader already", len(f.waiting))
	}
	if leader != f.leader {
		f.failWaiting(errNotLeader) // what waits for the last one is for its callers to repeat
		f.leader = leader
	}
	f.waiting = append(f.waiting, c)
	f.planRequest()
	return nil
}

// planRequest has what waits sent: at once if nothing is under way, else in a while. The caller
// holds the lock.
func (f *forwarder) planRequest() {
	switch {
	case len(f.waiting) == 0 || f.closed:
	case f.requests == 0:
		f.startRequest()
	case f.requests < maxForwards && f.pause == nil:
		f.pause = time.AfterFunc(forwardPause, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.pause = nil
			if len(f.waiting) > 0 && !f.closed {
				f.startRequest()
			}
		})
	}
}

func (f *forwarder) startRequest() {
	f.requests++
	f.sending.Go(f.sendWaiting)
}

// sendWaiting sends one request with what waits.
func (f *forwarder) sendWaiting() {
	if leader, calls := f.takeWaiting(); len(calls) > 0 {
		f.request(leader, calls)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests--
	f.planRequest()
}

// withdraw takes c back, if it is not on its way yet.
func (f *forwarder) withdraw(c *forwardCall) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.Index(f.waiting, c)
	if i >= 0 {
		f.waiting = slices.Delete(f.waiting, i, i+1)
	}
	return i >= 0
}

func (f *forwarder) failWaiting(err error) {
	for _, c := range f.waiting {
		c.done <- answer{err: err}
	}
	f.waiting = nil
}

// close refuses what waits, and waits for the answers to what is on its way, but not
// for long.
func (f *forwarder) close() {
	f.mu.Lock()
	f.closed = true
	f.failWaiting(errClosing)
	f.mu.Unlock()
	end := time.AfterFunc(lastForwardWait, f.cancel)
	defer end.Stop()
	f.sending.Wait()
	f.cancel()
}

// takeWaiting returns the calls that go with the next request.
func (f *forwarder) takeWaiting() (leader string, calls []*forwardCall) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, size := 0, 0
	for n < len(f.waiting) && n < MaxForwarded && (n == 0 || size+len(f.waiting[n].Command) <= MaxForwardedBytes) {
		size += len(f.waiting[n].Command)
		n++
	}
	calls, f.waiting = f.waiting[:n:n], f.waiting[n:]
	if f.pause != nil { // it was for those
		f.pause.Stop()
		f.pause = nil
	}
	f.planRequest()
	return f.leader, calls
}

// request sends calls to the leader, and gives each its answer.
func (f *forwarder) request(leader string, calls []*forwardCall) {
	batch := make([]Forwarded, len(calls))
	for i, c := range calls {
		batch[i] = c.Forwarded
	}
	ctx, cancel := context.WithTimeout(f.ctx, forwardWait)
	defer cancel()
	results, err := f.send(ctx, leader, batch)
	switch {
	case err != nil && neverHappened(err):
		err = fmt.Errorf("forward write to the leader: %w", err)
	case err != nil:
		err = api.Errorf(api.CodeTimeout, "forward write to the leader, where it may have happened: %w", err)
	case len(results) != len(calls):
		err = api.Errorf(api.CodeInternal, "forward write to the leader: got %d results for %d commands", len(results), len(calls))
	}
	for i, c := range calls {
		a := answer{err: err}
		if err == nil {
			a.result, a.err = results[i].decode()
		}
		c.done <- a
	}
}
