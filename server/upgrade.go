package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/node"
)

// upgrade is one request to be replaced; the reply comes when a successor serves, or
// when this server serves again.
type upgrade struct {
	request api.UpgradeRequest
	reply   chan<- upgradeReply // takes one without blocking
}

type upgradeReply struct {
	result api.UpgradeResult
	err    error
}

// upgrade implements httpapi's Upgrade.
func (s *server) upgrade(ctx context.Context, r api.UpgradeRequest) (api.UpgradeResult, error) {
	reply := make(chan upgradeReply, 1)
	if !s.upgrading.CompareAndSwap(false, true) {
		return api.UpgradeResult{}, api.Errorf(api.CodeConflict, "upgrade: this server is being replaced already")
	}
	s.upgrades <- upgrade{request: r, reply: reply} // has room for one
	select {
	case got := <-reply:
		return got.result, got.err
	case <-s.ended:
		return api.UpgradeResult{}, api.Errorf(api.CodeUnavailable, "upgrade: this server is about to end")
	case <-ctx.Done():
		return api.UpgradeResult{}, context.Cause(ctx)
	}
}

// replace starts a successor, lets it take over and lingers. After a failure this server serves on,
// unless s.node is nil.
func (s *server) replace(ctx context.Context, u upgrade) (replaced bool, err error) {
	defer func() {
		if err != nil && !replaced {
			s.upgrading.Store(false)
			u.reply <- upgradeReply{err: api.Errorf(api.CodeFailed, "upgrade: %w", err)}
		}
	}()
	next, err := s.prepareSuccessor(ctx, u.request)
	if err != nil {
		return false, err
	}
	if err := within.Limit(ctx, runsWait, s.node.FinishRuns); err != nil {
		s.opts.Logger.Warn("runs that outlast the hand-over are ended; 'ten jobs history --failed' lists them", "error", err)
	}
	s.holdRequests(ctx)
	old := s.node
	s.node = nil
	old.EndStreams()
	if err := old.Release(); err != nil {
		s.opts.Logger.Warn("closing the node for the successor", "error", err)
	}
	s.unlock()
	if err := next.takeOver(ctx, s.streams); err != nil {
		return false, errors.Join(err, s.takeBack(context.WithoutCancel(ctx), old))
	}
	s.tellManager("MAINPID=" + strconv.Itoa(next.pid)) // only the main process may send this
	s.resign()
	u.reply <- upgradeReply{result: api.UpgradeResult{PID: next.pid, Version: next.version}}
	s.linger(ctx, old, next)
	return true, s.accompany(ctx, next)
}

// prepareSuccessor starts a successor and waits until it is ready.
func (s *server) prepareSuccessor(ctx context.Context, r api.UpgradeRequest) (*successor, error) {
	program := cmp.Or(r.Path, s.opts.Program)
	if program == "" {
		var err error
		if program, err = ownProgram(); err != nil {
			return nil, err
		}
	}
	var doors []*door
	s.eachRelay(func(d *door) { doors = append(doors, d) })
	next, err := startSuccessor(program, s.opts.Args, doors, s.opts.contained)
	if err != nil {
		return nil, err
	}
	bound, cancel := context.WithTimeout(ctx, successorReady)
	defer cancel()
	if next.version, err = next.conn.await(bound, wordReady); err != nil {
		return nil, next.abandon(fmt.Errorf("%s is not ready to take over: %w", program, err))
	}
	return next, nil
}

// holdRequests holds new requests, and waits for the wakes under way. A request that waits for a wake
// can't be passed on.
func (s *server) holdRequests(ctx context.Context) {
	// Requests still flow during the first wait, so that one slow program does not hold up the others.
	_ = within.Limit(ctx, wakesWait, s.node.AwaitWakes)
	s.eachRelay(func(d *door) { d.relay.hold() })
	s.node.HandOver() //nolint:contextcheck // it waits for a quarter of a second at most
	// The second wait is for the wakes that began meanwhile.
	if err := within.Limit(ctx, wakesWaitHeld, s.node.AwaitWakes); err != nil {
		s.opts.Logger.Warn("requests still wait for programs to start, their clients have to retry", "error", err)
	}
}

// takeBack makes this server serve again after a successor has failed. Requests in the old node
// continue.
func (s *server) takeBack(ctx context.Context, old *node.Node) error {
	s.past = append(s.past, old)
	if err := s.lockDir(ctx); err != nil {
		return err
	}
	n, err := node.Open(ctx, s.nodeConfig(s.uncounted()))
	if err != nil {
		return fmt.Errorf("take back: %w", err)
	}
	s.node = n
	s.streams.ClearShelf()
	s.serve()
	return nil
}

// linger passes on the requests that still arrive on old connections. It waits for the old node's
// requests and for the earlier servers, or until ctx ends.
func (s *server) linger(ctx context.Context, old *node.Node, next *successor) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.NewTimer(drainUnheard)
	defer limit.Stop()
	s.serving.Go(func() { s.sendStreams(ctx, next) })
	s.serving.Go(func() { s.cutOff(ctx, limit, cancel) })
	s.serving.Go(func() {
		err := next.conn.reportUnderWay(ctx, func() ([]api.Ref, bool) { return s.underWay(old) }, func() { limit.Reset(drainReplaced) })
		if err != nil && ctx.Err() == nil {
			s.opts.Logger.Info("no program falls asleep while requests are under way here", "at_most", drainUnheard, "error", err)
			limit.Reset(drainUnheard)
		}
	})
	for _, d := range s.doors {
		if d.name == listenerPassed {
			continue // until the server before this one has ended, it passes on requests
		}
		if u, ok := d.Listener.(*net.UnixListener); ok {
			u.SetUnlinkOnClose(false) // it is the successor's now
		}
		_ = d.Close() // or this server would go on taking connections from the successor
	}
	web := newForwarder(next.conn.dial, s.opts.Logger)
	defer web.close()
	admin := newForwarder(func(ctx context.Context) (net.Conn, error) { // the kernel vouches for us, as it did for our clients
		var nd net.Dialer
		return nd.DialContext(ctx, "unix", s.adminSocket())
	}, s.opts.Logger)
	defer admin.close()
	s.eachRelay(func(d *door) {
		if d.name == listenerAdmin {
			d.relay.serve(admin)
			return
		}
		d.relay.serve(web)
	})
	err := errors.Join(s.drain(ctx, func(d *door) bool { return d.name != listenerPassed }), s.before.awaitEnd(ctx))
	err = errors.Join(err, s.drain(ctx, func(d *door) bool { return d.name == listenerPassed }), old.DrainPeers(ctx), s.streams.AwaitEmpty(ctx))
	if err != nil {
		s.opts.Logger.Info("connections that outlast the hand-over are cut off", "error", err)
	}
	s.closeReleased(old)
	next.release()
}

// accompany waits for the successor's end if a container or a terminal takes this process for the
// server. It passes signals on meanwhile. Elsewhere it returns at once.
func (s *server) accompany(ctx context.Context, next *successor) error {
	terminal := inForeground()
	if !s.opts.contained && !terminal {
		return next.cmd.Process.Release() // it outlives us
	}
	ended := make(chan error, 1)
	go func() { ended <- next.cmd.Wait() }()
	select {
	case err := <-ended:
		return endedWith(err)
	case <-ctx.Done():
	}
	sig := syscall.SIGTERM
	if errors.Is(context.Cause(ctx), ErrInterrupted) {
		sig = syscall.SIGINT
	}
	if sig == syscall.SIGTERM || !terminal { // Ctrl-C reaches both
		_ = next.cmd.Process.Signal(sig) // fails if it has ended
	}
	return endedWith(<-ended)
}

func endedWith(err error) error {
	if err != nil {
		return fmt.Errorf("the server that took over has ended: %w", err)
	}
	return nil
}

// inForeground reports whether a person at a terminal waits for this process.
func inForeground() bool {
	group, err := unix.IoctlGetInt(int(os.Stdin.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// closeReleased ends the last requests of a released node.
func (s *server) closeReleased(old released) {
	if err := old.Close(); err != nil {
		s.opts.Logger.Warn("closing the node that was replaced", "error", err)
	}
}

// ownProgram returns the path that this process was started from, with links unresolved. A new version
// is installed at that path.
func ownProgram() (string, error) {
	p, err := exec.LookPath(os.Args[0])
	if err == nil {
		p, err = filepath.Abs(p)
	} else {
		p, err = os.Executable()
	}
	if err != nil {
		return "", fmt.Errorf("find own program: %w", err)
	}
	return p, nil
}
