package gossip

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
)

// evidence is how a node answered this node's own probes. It explains why the node is
// suspected.
type evidence struct {
	answered time.Time // its last answer, over UDP or TCP
	silent   time.Time // since when UDP is not answered; zero: it is
	tcpAt    time.Time // last attempt over TCP
	tcp      error     // the outcome of that; nil: an answer
}

// probed notes an answer over UDP.
func (p *Pool) probed(id string) {
	p.note(id, func(e *evidence, now time.Time) { e.answered, e.silent = now, time.Time{} })
}

// probedInVain notes that UDP was not answered in time.
func (p *Pool) probedInVain(id string) {
	p.note(id, func(e *evidence, now time.Time) {
		if e.silent.IsZero() {
			e.silent = now
		}
	})
}

// probedTCP notes the outcome of an attempt over TCP.
func (p *Pool) probedTCP(id string, err error) {
	p.note(id, func(e *evidence, now time.Time) {
		e.tcpAt, e.tcp = now, err
		if err == nil {
			e.answered = now
		}
	})
}

// note changes the evidence about a node that is known.
func (p *Pool) note(id string, change func(e *evidence, now time.Time)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.known[id]; r != nil {
		change(&r.probes, p.cfg.Now())
	}
}

// tcpOnly reports whether the node answers over TCP but not over UDP.
func (e *evidence) tcpOnly() bool {
	return !e.silent.IsZero() && e.tcp == nil && !e.tcpAt.Before(e.silent)
}

// why says what is known about a node that does not answer the cluster.
func (e *evidence) why(now time.Time) string {
	last := "never answered a probe of this node"
	if !e.answered.IsZero() {
		last = fmt.Sprintf("last answer to this node %s ago", now.Sub(e.answered).Round(time.Second))
	}
	if e.silent.IsZero() || e.tcpOnly() {
		return "reported by another member; " + last
	}
	tcp := "not tried"
	if e.tcp != nil {
		tcp = cause(e.tcp)
	}
	return fmt.Sprintf("no answer over UDP, TCP: %s; %s", tcp, last)
}

// cause is the short form of a network error.
func cause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if ne, ok := errors.AsType[net.Error](err); errors.Is(err, os.ErrDeadlineExceeded) || ok && ne.Timeout() {
		return "timed out"
	}
	return err.Error()
}
