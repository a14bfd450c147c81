package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

// envHandover tells a successor which descriptors it inherits, from 3 on: the control
// connection first, then the listeners by name.
const envHandover = "TENEMENT_HANDOVER"

// envContained tells a successor that it ends with the first process of its container.
const envContained = "TENEMENT_CONTAINED"

const firstInherited = 3

// exitWait is how long a successor may take to exit after it has hung up.
const exitWait = time.Second

// predecessor is the process that this one takes over from. It passes on the requests that still reach
// it. As a net.Listener, it yields the connections that carry them.
type predecessor struct {
	conn      *control
	listeners map[string]net.Listener
	left      chan struct{} // closed when it is gone
	leave     sync.Once
	underWay  atomic.Pointer[[]api.Ref] // see readReports; nil before the first report
	hearing   sync.WaitGroup
}

// findPredecessor returns the process that started this one as its successor, or nil.
func findPredecessor(lookup func(string) string) (*predecessor, error) {
	names := lookup(envHandover)
	if names == "" {
		return nil, nil
	}
	if err := os.Unsetenv(envHandover); err != nil {
		return nil, fmt.Errorf("inherit listeners: %w", err)
	}
	list := strings.Split(names, ",")
	for i := range 1 + len(list) { // first of all, or a program might inherit them too
		syscall.CloseOnExec(firstInherited + i)
	}
	conn, err := newControl(os.NewFile(firstInherited, "control"))
	if err != nil {
		return nil, err
	}
	p := &predecessor{conn: conn, listeners: map[string]net.Listener{}, left: make(chan struct{})}
	for i, name := range list {
		f := os.NewFile(uintptr(firstInherited+1+i), name)
		ln, err := net.FileListener(f)
		if err = errors.Join(err, f.Close()); err != nil {
			err = fmt.Errorf("inherit listener %q: %w", name, err)
			p.fail(err)
			return nil, err
		}
		p.listeners[name] = ln
	}
	return p, nil
}

// takeOver says that this process is ready and waits until the predecessor has let go.
// On a nil predecessor it returns at once.
func (p *predecessor) takeOver(ctx context.Context, version string) error {
	if p == nil {
		return nil
	}
	if err := p.conn.say(wordReady, version); err != nil {
		return err
	}
	_, err := p.conn.await(ctx, wordGo)
	return err
}

// confirm tells the predecessor that this process serves.
func (p *predecessor) confirm() error {
	if p == nil {
		return nil
	}
	return p.conn.say(wordServing, "")
}

// fail tells the predecessor why this process can't take over.
func (p *predecessor) fail(cause error) {
	if p == nil {
		return
	}
	_ = p.conn.say(wordFailed, strconv.Quote(cause.Error())) // it may be gone
	_ = p.Close()
}

// Accept implements net.Listener.
func (p *predecessor) Accept() (net.Conn, error) {
	for {
		conn, what, err := p.conn.receive()
		if errors.Is(err, errHungUp) {
			p.leave.Do(func() { close(p.left) })
			p.hearing.Wait() // its end of that connection is closed too
			err = net.ErrClosed
		}
		if err != nil || what != sendsReports {
			return conn, err
		}
		p.hearing.Go(func() { p.readReports(conn) })
	}
}

// Close implements net.Listener.
func (p *predecessor) Close() error { return p.conn.conn.Close() }

// Addr implements net.Listener.
func (p *predecessor) Addr() net.Addr { return p.conn.conn.LocalAddr() }

// SetDeadline sets the deadline of Accept.
func (p *predecessor) SetDeadline(t time.Time) error { return p.conn.conn.SetReadDeadline(t) }

// successor is a process that is to take over, seen from the one that started it.
type successor struct {
	cmd     *exec.Cmd
	pid     int
	version string // once it is ready
	conn    *control
}

// startSuccessor starts program with this process's environment and hands it the
// listeners. Its output goes where this process's goes.
func startSuccessor(program string, args []string, doors []*door, contained bool) (_ *successor, err error) {
	mine, theirs, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("start successor: %w", err)
	}
	defer theirs.Close() //nolint:errcheck // our copy of the successor's end
	conn, err := newControl(mine)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("start successor: %w", err), conn.conn.Close())
		}
	}()
	s := &successor{conn: conn, cmd: exec.Command(program, args...)}
	s.cmd.ExtraFiles = []*os.File{theirs}
	var names []string
	for _, d := range doors {
		f, err := duplicate(d.Listener)
		if err != nil {
			return nil, fmt.Errorf("hand over listener %q: %w", d.name, err)
		}
		defer f.Close() //nolint:errcheck // our copy of the successor's listener
		s.cmd.ExtraFiles = append(s.cmd.ExtraFiles, f)
		names = append(names, d.name)
	}
	s.cmd.Env = append(os.Environ(), envHandover+"="+strings.Join(names, ","), envWatchdogPID+"=")
	if contained {
		s.cmd.Env = append(s.cmd.Env, envContained+"=1")
	}
	s.cmd.Stdin, s.cmd.Stdout, s.cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if !contained && !inForeground() && os.Getenv("NOTIFY_SOCKET") != "" { // else see accompany
		s.cmd.SysProcAttr = asSibling()
	}
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	s.pid = s.cmd.Process.Pid
	return s, nil
}

// takeOver tells the successor that the data directory is free, and returns once the successor serves.
// On an error the successor has ended.
func (s *successor) takeOver(ctx context.Context, streams *stream.Set) error {
	ctx, cancel := context.WithTimeout(ctx, successorServing)
	defer cancel()
	err := s.conn.sayGo(streams)
	if err == nil {
		_, err = s.conn.await(ctx, wordServing)
	}
	if err != nil {
		return s.abandon(fmt.Errorf("the successor did not take over: %w", err))
	}
	return nil
}

// abandon ends the successor and waits for it. It returns cause, with the exit status if that helps.
func (s *successor) abandon(cause error) error {
	_ = s.conn.conn.Close()
	s.conn.closeStreams()
	if !errors.Is(cause, errHungUp) {
		_ = s.cmd.Process.Kill() // fails if it has ended
		s.wait()
		return cause
	}
	// The successor exits by itself, and its status explains why.
	late := time.AfterFunc(exitWait, func() { _ = s.cmd.Process.Kill() })
	defer late.Stop()
	how := s.wait()
	return fmt.Errorf("%w%s; what it printed is in the log of this server", cause, how)
}

// release tells the successor that nothing is under way here any more.
func (s *successor) release() { _ = s.conn.conn.Close() }
