package agent

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// owns returns what tells the program's own listeners from those of a stranger, who may be first on
// its port; nil when its process can't tell them apart.
func (s *supervisor) owns() func(inode uint64) bool {
	owner, ok := s.run.proc.(driver.SocketOwner)
	if !ok {
		return nil
	}
	port, start := s.run.rec.Port, s.run.rec.Start
	return func(inode uint64) bool {
		owned, holder := owner.OwnsSocket(inode)
		if !owned {
			s.post(func() {
				if s.run != nil && s.run.rec.Start == start {
					s.noteStranger(port, holder)
				}
			})
		}
		return owned
	}
}

// noteStranger notes that another process listens on the instance's port.
func (s *supervisor) noteStranger(port, pid int) {
	s.m.Obstacle = fmt.Sprintf("another process listens on port %d, which is this instance's", port)
	if pid != 0 {
		s.m.Obstacle = fmt.Sprintf("another process (pid %d) listens on port %d, which is this instance's", pid, port)
	}
	s.agent.cfg.Logger.Warn("stranger on port", "instance", s.ref, "port", port, "pid", pid)
}

// verifyIn is how long verify waits for the listener of an adopted instance.
const verifyIn = 500 * time.Millisecond

// verify restarts an adopted instance if its port has become a stranger's.
func (s *supervisor) verify() {
	ep, port, owns := s.run.rec.Endpoint, s.run.rec.Port, s.owns()
	if owns == nil || ep.Network != "tcp" {
		return
	}
	s.during(func(ctx context.Context) func() {
		ctx, cancel := context.WithTimeout(ctx, verifyIn)
		defer cancel()
		_, err := s.agent.cfg.Readiness.Wait(ctx, port, "", owns)
		return func() {
			if err != nil && s.m.Obstacle != "" { // other errors are for the health checks to find
				s.handleBecause(onRestart, motive{why: s.m.Obstacle})
			}
		}
	})
}

// otherPorts says on which other ports a starting program listens that accepts no connections on its
// own; "" when there are none.
func (s *supervisor) otherPorts() string {
	l, ok := s.run.proc.(driver.Listener)
	if !ok {
		return ""
	}
	ports := l.Ports()
	if len(ports) > 0 && s.m.Service.NetworkOrHost() == api.NetworkNone {
		return fmt.Sprintf(`must listen on $SOCKET_PATH, because network = "none"; it listens on :%d`, ports[0])
	}
	if len(ports) == 0 || slices.Contains(ports, s.run.rec.Port) {
		return ""
	}
	text := make([]string, min(len(ports), mostPorts))
	for i := range text {
		text[i] = ":" + strconv.Itoa(ports[i])
	}
	return fmt.Sprintf("must listen on 127.0.0.1:%d ($PORT); it listens on %s: pass it $PORT or {port}, or set port = %d",
		s.run.rec.Port, strings.Join(text, ", "), ports[0])
}

// noPorts says what to do about a starting program that listens on no port; "" if it does, or nobody can tell.
func (s *supervisor) noPorts() string {
	l, ok := s.run.proc.(driver.Listener)
	if !ok || s.m.Service.NetworkOrHost() == api.NetworkNone || s.m.Service.Socket != "" || len(l.Ports()) > 0 {
		return ""
	}
	return "it listens on no port: give a worker a listener or make it a job, and give a slow program more time"
}

// mostPorts is how many ports a reason names.
const mostPorts = 5
